package domain

import (
	"cmp"
	"slices"

	"virtlvm/internal/base/model"
)

// JobBackup is the type of a backup job, which libvirt cancels per guest rather than per disk.
const JobBackup = "backup"

// Job is a block job or a backup of a running guest.
type Job struct {
	Type string // libvirt's name: "commit", "active-commit", "pull", "copy", "create" or "backup"
	Disk string // target of the disk; empty if the job is not attached to one
}

// String describes the job in messages.
func (j Job) String() string {
	if j.Disk == "" {
		return j.Type + " job"
	}
	return j.Type + " job on disk " + j.Disk
}

// HasJobs reports whether a job is running on any of the guest's storage.
func (d *Domain) HasJobs() bool {
	return slices.ContainsFunc(d.Disks, func(disk Disk) bool { return disk.Job.Type != "" })
}

// writtenNodes returns the QEMU node names of the backing images that commit jobs write: the base, and the parent of
// the top image, whose header is updated on completion.
func writtenNodes(status *element) (nodes []string) {
	for _, job := range status.all("blockjobs/blockjob") {
		if listed("commit active-commit", job.get("@type")) {
			nodes = append(nodes, job.get("base@node"), job.get("topparent@node"))
		}
	}
	return nodes
}

// jobs reads the block jobs and backups of a status file, after its disks.
func (p *parser) jobs(status *element) error {
	for _, x := range status.all("backups/domainbackup/disks/disk") {
		if x.get("@backup") == "no" || listed("complete failed cancelled", x.get("@state")) {
			continue
		}
		for _, child := range []string{"target", "scratch"} {
			p.jobTarget(Job{JobBackup, x.get("@name")}, p.source(x, child, x.get("driver@type")))
		}
	}
	for _, x := range status.all("blockjobs/blockjob") {
		job := Job{cmp.Or(x.get("@brokentype"), x.get("@type")), x.get("disk@dst")}
		switch {
		case job.Type == JobBackup, job.Type == "create":
			image := cmp.Or(x.first("store"), x.first("src"))
			p.jobTarget(job, p.source(image, "source", image.get("@format")))
		case job.Disk != "":
			p.attachJob(job)
		default:
			if err := p.detachedJob(job, x.first("chains")); err != nil {
				return err
			}
		}
	}
	return nil
}

// jobTarget adds an image that a job writes outside of any disk's chain.
func (p *parser) jobTarget(job Job, s Source) {
	// While libvirt formats the target of another job, it lists that image twice.
	written := func(i Image) bool { return i.Source.Path == s.Path && i.Role.Mode() == model.ModeEX }
	if job.Type == "create" && slices.ContainsFunc(p.out.Disks, func(d Disk) bool { return slices.ContainsFunc(d.Images(), written) }) {
		return
	}
	p.addDevice(Disk{Device: job.Type, Job: job, Source: s, Role: model.RoleMirror, ChainEnd: true})
}

func (p *parser) attachJob(job Job) {
	for i := range p.out.Disks {
		d := &p.out.Disks[i]
		if d.Target != job.Disk {
			continue
		}
		d.Job = job
		d.Source.written = d.Source.written || job.Type == "pull"
		if d.Mirror != nil { // the base of an active commit is already listed as the mirror
			for n := range d.Backing {
				d.Backing[n].written = false
			}
		}
	}
}

// detachedJob adds the chains that a job keeps open after its disk has been unplugged.
func (p *parser) detachedJob(job Job, chains *element) error {
	top := chains.first("disk")
	d := Disk{Device: "job", Job: job, Role: model.RoleWritable, Source: p.source(top, "source", top.get("@format"))}
	if err := p.chains(&d, top, chains.first("mirror")); err != nil {
		return err
	}
	p.addDevice(d)
	return nil
}

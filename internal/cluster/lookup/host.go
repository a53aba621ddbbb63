package lookup

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// Guests observes the running guests of this host, without libvirt.
type Guests interface {
	Observe() (running.Snapshot, error)
}

// Host finds guests on this host. It reads only files, so the hook's path may use it.
type Host struct {
	Name        string
	Guests      Guests
	Definitions func() ([]*domain.Domain, error)
	Dir         string // libvirt's, with GUEST.xml
	Resolver    *domain.Resolver
	Runs        running.Runs
	Shortcuts   Shortcuts
	// Tagged returns the volumes that had a tag when they were last listed. It may be nil.
	Tagged func(tag string) []model.Volume
	// BackupGivesWay, if set, selects the guests whose backup job is disregarded, because it ends before the caller acts.
	BackupGivesWay func(uuid string) bool
}

// Shortcuts find the guests with a name or a UUID without reading all others. Either function may be nil.
type Shortcuts struct {
	Observe     func(name, uuid string) (running.Snapshot, error)
	Definitions func(name, uuid string) ([]*domain.Domain, error)
}

// Observe returns at least the running guests that a query selects.
func (h Host) Observe(q Query) (running.Snapshot, error) {
	if q.all() || h.Shortcuts.Observe == nil {
		return h.Guests.Observe()
	}
	return h.Shortcuts.Observe(q.Name, q.UUID)
}

// Find returns the live configuration of a guest on this host, or else its definition.
func (h Host) Find(name string) (dom *domain.Domain, running bool, err error) {
	g, running, err := h.process(name)
	if err != nil {
		return nil, false, err
	}
	if running {
		dom, err = domain.ParseStatusCached(g.XML)
		if err != nil {
			return nil, false, undetermined("cannot read the disks of guest %s: %v", name, err)
		}
		return dom, true, nil
	}
	dom, err = h.Defined(name)
	if dom != nil || err != nil {
		return dom, false, err
	}
	return nil, false, notFound("guest %s is neither running nor defined on %s; check the name with %s",
		name, h.Name, api.Advise("virtlvm list"))
}

// process returns the guest with a name, unless its QEMU is gone.
func (h Host) process(name string) (g running.Guest, present bool, err error) {
	snap, err := h.Observe(Query{Name: name})
	if err != nil {
		return g, false, undetermined("cannot determine which guests are running on %s: %v", h.Name, err)
	}
	for _, u := range snap.Unknown {
		if u.Name == name {
			return g, false, undetermined("cannot determine whether guest %s is running on %s: its status file cannot be parsed (%s)",
				name, h.Name, u.Reason)
		}
	}
	for _, g := range snap.ByUUID {
		if g.Name == name && g.Alive != running.Gone {
			return h.withoutYieldingBackup(g), true, nil
		}
	}
	return g, false, nil
}

// withoutYieldingBackup returns a guest as it will be once its backup has given way.
func (h Host) withoutYieldingBackup(g running.Guest) running.Guest {
	if h.BackupGivesWay != nil && g.Job.Async == domain.JobBackup && h.BackupGivesWay(g.UUID) {
		g.Job = running.Job{}
		g.BlockJobs = false
	}
	return g
}

// Active returns a running or paused guest. It refuses one that libvirt is migrating, saving or backing up, but a block job concerns
// only its disk; see CheckNoJob.
func (h Host) Active(name string) (running.Guest, error) {
	g, present, err := h.process(name)
	switch {
	case err != nil:
		return g, err
	case !present:
		return g, notFound("guest %s is not running on %s; see %s", name, h.Name, api.Advise("virtlvm list"))
	case g.Alive == running.Unknown:
		return g, undetermined("cannot determine whether guest %s is running on %s: %s", name, h.Name, g.Note)
	case hasAsyncJob(g):
		return g, inUse("guest %s has an active libvirt job (%s); retry when it has finished", name, g.Job.Async)
	case g.State != "running" && g.State != "paused":
		return g, inUse("guest %s is %s", name, g.State)
	}
	return g, nil
}

func hasAsyncJob(g running.Guest) bool { return g.Job.Async != "" && g.Job.Async != "none" }

// Running is Active for work on all disks of a guest, or for another block job. It also refuses a guest with a block job.
func (h Host) Running(name string) (running.Guest, error) {
	g, err := h.Active(name)
	if err != nil || !g.BlockJobs {
		return g, err
	}
	dom, err := domain.ParseStatus(g.XML)
	if err != nil {
		return g, hasBlockJob(name, "DISK")
	}
	for _, disk := range dom.Disks {
		if err := h.CheckNoJob(name, disk); err != nil {
			return g, err
		}
	}
	return g, hasBlockJob(name, "DISK")
}

// Interruptible is Running for work that interrupts the copy of an import or a restore, which resumes afterwards.
func (h Host) Interruptible(name string) (running.Guest, error) {
	g, err := h.Active(name)
	if err != nil || !g.BlockJobs {
		return g, err
	}
	dom, err := domain.ParseStatus(g.XML)
	if err != nil || !dom.HasJobs() {
		return g, hasBlockJob(name, "DISK")
	}
	for _, disk := range dom.Disks {
		if _, isFilled := h.filledBy(disk); isFilled {
			continue
		}
		if err := h.CheckNoJob(name, disk); err != nil {
			return g, err
		}
	}
	return g, nil
}

// RunningWith is Running for a job on one volume of a guest, which may interrupt the copy into another one.
func (h Host) RunningWith(name string, v model.Volume) (running.Guest, error) {
	if v.HasTag(model.TagRestoring) {
		return h.Running(name)
	}
	return h.Interruptible(name)
}

// filledBy returns the volume into which the job of a disk copies an import or a restore.
func (h Host) filledBy(disk domain.Disk) (_ model.Volume, isFilled bool) {
	if disk.Job.Type != domain.JobPull || h.Tagged == nil {
		return model.Volume{}, false
	}
	for _, v := range h.Tagged(model.TagRestoring) {
		if v.Name() == h.ImageName(disk.Source) {
			return v, true
		}
	}
	return model.Volume{}, false
}

// CheckNoJob refuses a disk of a running guest that has a block job.
func (h Host) CheckNoJob(guest string, disk domain.Disk) error {
	if disk.Job.Type == "" {
		return nil
	}
	if v, isFilled := h.filledBy(disk); isFilled {
		return api.StillCopying(v.Backfill(), guest, v.Name())
	}
	return hasBlockJob(guest, cmp.Or(disk.Job.Disk, "DISK"))
}

func hasBlockJob(guest, target string) error {
	return inUse("guest %s has an active block job; retry when it has finished (see %s)",
		guest, api.Advise("virsh blockjob %s %s", guest, target))
}

// Defined returns the definition with a name, or nil.
func (h Host) Defined(name string) (*domain.Domain, error) { return h.Definition(name, "") }

// Definition returns the definition with a UUID, or nil. name is its expected name, by which an unreadable definition
// is recognised. Without a UUID, the name alone selects it.
func (h Host) Definition(name, uuid string) (*domain.Domain, error) {
	all, err := h.SelectDefinitions(Query{Name: name, UUID: uuid})
	i := slices.IndexFunc(all, func(d *domain.Domain) bool {
		hasUUID := uuid != "" && d.UUID == uuid
		goesByName := uuid == "" || d.Err != nil
		return hasUUID || (goesByName && d.Name == name)
	})
	switch {
	case i < 0:
		return nil, err
	case all[i].Err != nil:
		return nil, undetermined("cannot read the definition of guest %s on %s: %v", name, h.Name, all[i].Err)
	}
	return all[i], nil
}

// SelectDefinitions returns at least those that a query selects, and the unreadable ones.
func (h Host) SelectDefinitions(q Query) ([]*domain.Domain, error) {
	read := h.Definitions
	if !q.all() && h.Shortcuts.Definitions != nil {
		read = func() ([]*domain.Domain, error) { return h.Shortcuts.Definitions(q.Name, q.UUID) }
	}
	all, err := read()
	if err != nil {
		return nil, undetermined("cannot read the guest definitions on %s: %v", h.Name, err)
	}
	return all, nil
}

// Path returns the file that contains the definition with a name.
func (h Host) Path(name string) string { return filepath.Join(h.Dir, filepath.Base(name+".xml")) }

// Document returns the XML of a definition. It can contain passwords.
func (h Host) Document(name string) ([]byte, error) {
	doc, err := os.ReadFile(h.Path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, undetermined("guest %s is not defined on %s; it may just have been renamed; see %s",
			name, h.Name, api.Advise("virtlvm list"))
	}
	if err != nil {
		return nil, undetermined("cannot read the definition of guest %s on %s: %v", name, h.Name, err)
	}
	return doc, nil
}

// State reads the NVRAM and TPM state of a guest. It is secret.
func (h Host) State(guest *domain.Domain) (gueststate.Bundle, error) {
	bundle := gueststate.Bundle{}
	for _, l := range gueststate.Locations(guest, h.Resolver) {
		item, err := gueststate.Capture(h.Resolver.Root + l.Path)
		if err != nil {
			return nil, err
		}
		if item.Exists() {
			bundle[l.Name] = item
		}
	}
	return bundle, nil
}

func undetermined(format string, args ...any) error {
	return api.Errorf(api.KindUnknown, format, args...)
}

func inUse(format string, args ...any) error { return api.Errorf(api.KindInUse, format, args...) }

func notFound(format string, args ...any) error { return api.Errorf(api.KindNotFound, format, args...) }

type observer func() (running.Snapshot, error)

func (o observer) Observe() (running.Snapshot, error) { return o() }

// Frozen returns a Host that reads the guests only once, for a listing.
func (h Host) Frozen() Host {
	h.Guests = observer(lazy.Values(h.Guests.Observe))
	h.Definitions = lazy.Values(h.Definitions)
	h.Shortcuts = Shortcuts{}
	return h
}

package kinds

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"virtlvm/internal/activation"
	"virtlvm/internal/api"
	"virtlvm/internal/backend"
	"virtlvm/internal/command"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// volumeSnapshot is volume.snapshot: a full copy of a volume as it is at one moment, to a new
// volume or a new file. Of a disk that a running guest writes libvirt makes it (a backup in
// push mode, driven by a job); of one that nobody uses qemu-img does, and it is compared.
type volumeSnapshot struct{ Deps }

// snapshotPlan is what Plan keeps.
type snapshotPlan struct {
	api.SnapshotArgs
	SourceID model.VolumeID `json:"source_id"`
	Size     int64          `json:"size"` // of the volume, bytes
	// Of a running guest; UUID is empty where there is none.
	Guest  string `json:"guest,omitempty"`
	UUID   string `json:"uuid,omitempty"`
	Target string `json:"target,omitempty"` // "vda"
	Agent  bool   `json:"agent,omitempty"`  // its agent is connected
	// Tags say what image will be on the snapshot.
	Tags []string `json:"tags,omitempty"`
	// Note says what the snapshot lacks or depends on.
	Note string `json:"note,omitempty"`
	// SharedWith is the UUID of the guest that holds the backup target together with the command.
	SharedWith string `json:"shared_with,omitempty"`
}

func (p snapshotPlan) work(key string) activation.Work {
	return activation.Work{Key: key, Guest: p.SharedWith}
}

func (p snapshotPlan) running() bool { return p.UUID != "" }
func (p snapshotPlan) toFile() bool  { return strings.HasPrefix(p.To, "/") }

// path of what is written until it is complete; a file has a name that is this command's alone.
func (p snapshotPlan) path(key string) string {
	if p.toFile() {
		return p.To + "." + key + ".part"
	}
	return device(p.To)
}

// copy is the plan of a copy with the same ends.
func (p snapshotPlan) copy() copyPlan {
	return copyPlan{
		CopyArgs: api.CopyArgs{Source: p.Volume, Destination: p.To, Format: p.Format, ToFormat: p.ToFormat, Bandwidth: p.Bandwidth},
		SourceID: p.SourceID, Size: p.Size, Flatten: true,
	}
}

// Plan implements kit.Command.
func (k volumeSnapshot) Plan(ctx context.Context, a api.SnapshotArgs) (command.Plan, error) {
	p := snapshotPlan{SnapshotArgs: a}
	if err := checkBandwidth(p.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	src, err := k.Engine.Lookup(ctx, p.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	p.Volume, p.SourceID, p.Size = src.Name(), src.ID, src.Size
	if err := k.planSource(ctx, &p, src); err != nil {
		return command.Plan{}, err
	}
	targets := []command.Target{volumeTarget(src, true)}
	if p.running() {
		targets = append(targets, guestTarget(p.UUID, p.Guest))
	}
	if p.toFile() {
		p.To, err = k.planFile(p.To)
	} else {
		var dst command.Target
		dst, err = k.planVolume(ctx, &p)
		targets = append(targets, dst)
	}
	if err != nil {
		return command.Plan{}, err
	}
	rec, err := record(p)
	return command.Plan{Targets: targets, Record: rec, Backend: true}, err
}

// planSource finds out who uses the volume: one running guest of this host, which writes it, or
// nobody.
func (k volumeSnapshot) planSource(ctx context.Context, p *snapshotPlan, src model.Volume) error {
	for _, h := range k.Engine.HoldsOf(src.ID) {
		if model.IsGuest(h.Owner) && h.Role == model.RoleWritable {
			return k.planGuest(ctx, p, src, h)
		}
	}
	if err := current(src); err != nil {
		return err
	}
	if err := k.readable(ctx, src, false); err != nil {
		return err
	}
	plan := p.copy()
	if plan.Format == "" && src.Format() == formatQcow2 {
		plan.ToFormat = cmp.Or(plan.ToFormat, formatQcow2) // compacted, where that loses nothing
	}
	content, err := k.describeSource(ctx, &plan, src, filepath.Dir(p.path("")))
	p.Format, p.ToFormat, p.Tags = plan.Format, plan.ToFormat, plan.Tags
	if plan.bytewise() && len(content.Backing) > 0 {
		p.Note = "; it needs the backing image " + content.Backing[0].Path
	}
	return err
}

func (k volumeSnapshot) planGuest(ctx context.Context, p *snapshotPlan, src model.Volume, h model.Hold) error {
	g, err := runningGuest(k.Guests, h.Guest, k.Host)
	if err != nil {
		return err
	}
	if p.Bandwidth > 0 {
		return badRequest("libvirt cannot limit the bandwidth of a running guest's backup; omit --bandwidth, or shut down guest %s", g.Name)
	}
	p.Guest, p.UUID, p.SharedWith, p.Agent = g.Name, g.UUID, g.UUID, hasAgent(g.XML)
	content, err := k.runningSource(ctx, p, src)
	if h := content.Image.Header; h.Snapshots+h.Bitmaps > 0 {
		p.Note = "; it contains the current data only: internal snapshots and dirty bitmaps remain in " + src.Name()
	}
	content.Image.Format = p.ToFormat
	p.Tags = content.Image.Tags()
	return err
}

// runningSource describes the disk of the running guest, and completes the plan's target and formats.
func (k volumeSnapshot) runningSource(ctx context.Context, p *snapshotPlan, src model.Volume) (storage.Volume, error) {
	content, err := k.describe(ctx, src, p.Format, storage.SnapshotLive)
	if err = cmp.Or(err, checkFormat(&p.ToFormat, content.Image.Format)); err != nil {
		return content, err
	}
	use, err := runningUse(content, p.Guest)
	p.Target, p.Format = use.Target, content.Image.Format
	if err == nil && content.Image.Encrypted() && p.Format != p.ToFormat {
		err = content.Check(storage.Convert)
	}
	return content, err
}

func (k volumeSnapshot) planVolume(ctx context.Context, p *snapshotPlan) (command.Target, error) {
	vg, lv, err := splitName(p.To)
	if err != nil {
		return command.Target{}, err
	}
	p.To = vg + "/" + lv
	switch _, err := k.Engine.Lookup(ctx, p.To); {
	case err == nil:
		return command.Target{}, inUse("%s exists already; name another volume for the snapshot", p.To)
	case !isNotFound(err):
		return command.Target{}, err
	}
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return command.Target{}, err
	}
	// The size of what is on a qcow2 volume is not known before it is read.
	if p.Format == formatRaw && p.ToFormat == formatRaw {
		if need := roundUp(p.Size, extent); need > free {
			return command.Target{}, noRoom(vg, need, free)
		}
		if err := p.fits(p.Size, extent); err != nil {
			return command.Target{}, err
		}
	}
	return plannedTarget(p.To), nil
}

// fits: QEMU backs a disk up to one of the same size alone.
func (p snapshotPlan) fits(virtual, extent int64) error {
	if p.running() && p.ToFormat == formatRaw && roundUp(virtual, extent) != virtual {
		return badRequest("the disk has %d bytes, which is no multiple of the extents there (%d bytes), and while guest %s runs a raw snapshot must be as large as the disk; say --to-format qcow2, or name a file", virtual, extent, p.Guest)
	}
	return nil
}

// Start implements kit.Command.
func (k volumeSnapshot) Start(ctx context.Context, c command.Command, p snapshotPlan) error {
	prepare := k.prepareIdle
	if p.running() {
		prepare = k.prepareRunning
	}
	steps, err := prepare(ctx, p.work(c.Key), p)
	if err != nil {
		return err
	}
	return k.Jobs.Start(ctx, backend.Job{ID: c.Key, Description: fmt.Sprintf("virtlvm: snapshot of %s to %s", p.Volume, p.To), Steps: steps})
}

// prepareIdle acquires the source, creates the destination and returns the steps of the job.
func (k volumeSnapshot) prepareIdle(ctx context.Context, w activation.Work, p snapshotPlan) ([][]string, error) {
	src, err := k.Engine.Take(ctx, w, p.Volume, model.RoleWritable)
	if err = cmp.Or(err, unreplaced(src, p.SourceID), current(src)); err != nil {
		return nil, err
	}
	plan := p.copy()
	virtual, need, err := k.openSource(ctx, w, &plan, src)
	if err != nil {
		return nil, err
	}
	room, err := k.createDestination(ctx, w, p, need)
	if p.toFile() {
		return fileSteps(plan, p.path(w.Key)), err
	}
	return copySteps(plan, virtual, room, hostDevice), err
}

// prepareRunning creates the image that libvirt's backup job writes to, and returns the steps of the job.
func (k volumeSnapshot) prepareRunning(ctx context.Context, w activation.Work, p snapshotPlan) ([][]string, error) {
	src, err := k.Engine.Lookup(ctx, p.Volume)
	if err = cmp.Or(err, unreplaced(src, p.SourceID)); err != nil {
		return nil, err
	}
	content, err := k.runningSource(ctx, &p, src)
	if err != nil {
		return nil, err
	}
	to, need := p.path(w.Key), content.VirtualSize()
	if p.ToFormat == formatQcow2 {
		if need, err = k.Images.Measure(ctx, need, content.Image.Header.Options...); err != nil {
			return nil, err
		}
		need += keySpace(content.Image)
	} else {
		need += content.Image.Header.Keys.Length
	}
	if _, err = k.createDestination(ctx, w, p, need); err == nil && p.toFile() {
		err = createFile(to, need)
	}
	if err != nil {
		return nil, err
	}
	doc, err := backupXML(p.Target, to, p.ToFormat, content.Image.Encryption)
	if err != nil {
		return nil, err
	}
	steps := [][]string{backupStep(p.UUID, doc, p.Agent)}
	if p.ToFormat == formatQcow2 && !content.Image.Encrypted() { // checking would need the key
		steps = append(steps, []string{"qemu-img", "check", "-q", "-f", formatQcow2, to})
	}
	return steps, k.createTarget(ctx, content, to, p.ToFormat, false)
}

// createDestination creates the destination volume and returns its size, or checks the directory of a file.
func (k volumeSnapshot) createDestination(ctx context.Context, w activation.Work, p snapshotPlan, need int64) (int64, error) {
	if p.toFile() {
		return need, k.writable(filepath.Dir(p.To))
	}
	extent, _, err := k.Engine.ExtentSize(ctx, vgOf(p.To))
	if err = cmp.Or(err, p.fits(need, extent)); err != nil {
		return 0, err
	}
	dst, err := k.createCopy(ctx, w, p.To, p.ToFormat, need, extent)
	return dst.Size, err
}

// Look implements kit.Command.
func (k volumeSnapshot) Look(ctx context.Context, c command.Command, p snapshotPlan) (command.Sight, error) {
	s, _ := lookAtJob(ctx, k.Jobs, c.Key)
	if s.Where != command.Running {
		return s, nil
	}
	s.Progress.Total, s.Progress.Phase = p.Size, "copying"
	if p.running() {
		if j, err := k.Virt.JobStats(ctx, p.UUID); err == nil && j.Active {
			s.Progress.Done, s.Progress.Total = j.Done, j.Total
		}
		return s, nil
	}
	if out, _, err := k.Jobs.Output(c.Key); err == nil {
		s.Progress.Done = p.Size / 1000 * lastStep(out)
	}
	return s, nil
}

// Cancel implements kit.Command.
func (k volumeSnapshot) Cancel(ctx context.Context, c command.Command, _ snapshotPlan) error {
	return k.Jobs.Stop(ctx, c.Key)
}

package snapshot

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/livecopy"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
)

// volumeSnapshot implements volume.snapshot: a full point-in-time copy to a new volume or file. The disk of a running
// guest is copied by a libvirt push backup; an idle volume is copied and verified by a job.
type volumeSnapshot struct{ deps.Deps }

type snapshotRun = kind.Run[snapshotPlan]

func (k volumeSnapshot) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.SnapshotArgs, snapshotPlan]{
		Place: k.place,
		Plan: func(ctx context.Context, a api.SnapshotArgs) (command.Plan, error) {
			return k.plan(ctx, snapshotPlan{SnapshotArgs: a})
		},
		Explain:   explain,
		Work:      k.work,
		Judge:     k.judge,
		Unplanned: func(a api.SnapshotArgs) snapshotPlan { return snapshotPlan{SnapshotArgs: a} },
		Result:    k.result,
	})
}

func (k volumeSnapshot) work(p snapshotPlan) kind.Work[snapshotPlan] {
	if !p.running() {
		return kind.Job(k.Jobs, k.starter(k.prepareIdle), k.finishIdle)
	}
	work := kind.Job(k.Jobs, k.starter(k.prepareRunning), k.finishRunning)
	work.Status = func(ctx context.Context, r *snapshotRun) (command.Status, error) {
		return livecopy.Status(ctx, k.Deps, r.Command, p.UUID), nil
	}
	return work
}

// snapshotPlan is the stored plan.
type snapshotPlan struct {
	api.SnapshotArgs
	SourceID model.VolumeID `json:"source_id"`
	Size     int64          `json:"size"` // of the volume, bytes
	// The running guest; UUID is empty if there is none.
	Guest  string `json:"guest,omitempty"`
	UUID   string `json:"uuid,omitempty"`
	Target string `json:"target,omitempty"` // "vda"
	Agent  bool   `json:"agent,omitempty"`  // its agent is connected, and is to freeze it
	// NoFreeze is set instead of Agent if freezing is turned off for the guest.
	NoFreeze bool `json:"no_freeze,omitempty"`
	// Tags describe the image on the snapshot.
	Tags []string `json:"tags,omitempty"`
	// KeepsImage is that of deps.CopyPlan.
	KeepsImage bool `json:"keeps_image,omitempty"`
	// Note says what the snapshot lacks or depends on.
	Note string `json:"note,omitempty"`
	// SharedWith is the UUID of the guest that holds the backup target together with the command.
	SharedWith string `json:"shared_with,omitempty"`
	// Export selects the wording of volume.export.
	Export bool `json:"export,omitempty"`
	// Template means that the source is a backing image, which other readers may share.
	Template bool `json:"template,omitempty"`
	// FSType is that of hostfile.Target.
	FSType int64 `json:"fs_type,omitempty"`

	rawSize int64 // bytes in a raw copy of a running guest's disk; not stored
}

// checkSource lets only an export read a superseded volume. Regular snapshots of it would silently be outdated.
func (p snapshotPlan) checkSource(src model.Volume) error {
	if p.Export {
		return managedlv.CheckComplete(src)
	}
	return managedlv.CheckCurrent(src)
}

func (p snapshotPlan) work(key string) activation.Owner {
	return activation.Owner{Key: key, Guest: p.SharedWith}
}

func (p snapshotPlan) running() bool { return p.UUID != "" }

func (p snapshotPlan) toFile() bool { return strings.HasPrefix(p.To, "/") }

func (p snapshotPlan) file() hostfile.Target {
	return hostfile.Target{Path: p.To, FSType: p.FSType, ForQEMU: p.running()}
}

// path returns the device that the job writes, or a temporary file name that is unique to the command.
func (p snapshotPlan) path(key string) string {
	if p.toFile() {
		return p.file().Part(key).Path
	}
	return managedlv.Device(p.To)
}

// copy returns the equivalent copy plan.
func (p snapshotPlan) copy() copies.Plan {
	return copies.Plan{
		CopyArgs: api.CopyArgs{
			Source: p.Volume, Destination: p.To, Format: p.Format, ToFormat: p.ToFormat, Bandwidth: p.Bandwidth, Shared: p.Template,
		},
		SourceID: p.SourceID, Size: p.Size, Flatten: true, Tags: p.Tags,
	}
}

func (k volumeSnapshot) plan(ctx context.Context, p snapshotPlan) (command.Plan, error) {
	if err := refuse.InvalidBandwidth(p.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	src, err := k.Engine.Lookup(ctx, p.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	p.Volume = src.Name()
	p.SourceID = src.ID
	p.Size = src.Size
	if err := k.planSource(ctx, &p, src); err != nil {
		return command.Plan{}, k.explainHeld(ctx, p, err)
	}
	targets := []command.Target{command.VolumeTarget(src, true)}
	if p.running() {
		targets = append(targets, command.GuestTarget(p.UUID, p.Guest))
	}
	if p.toFile() {
		file, err := k.planFile(ctx, p)
		if err != nil {
			return command.Plan{}, err
		}
		p.To = file.Path
		p.FSType = file.FSType
	} else {
		destination, err := k.planVolume(ctx, &p)
		if err != nil {
			return command.Plan{}, err
		}
		targets = append(targets, destination)
	}

	copied := api.PlannedVolume{
		Volume: p.Volume, Guest: p.Guest, Disk: p.Target, Tier: api.TierFull, To: p.To, Bytes: p.Size,
		Reason: "point-in-time copy" + p.Note,
	}
	return command.Plan{Targets: targets, Record: p, Backend: true, Volumes: []api.PlannedVolume{copied}}, nil
}

func explain(_ context.Context, d *command.Description, p snapshotPlan) error {
	destination := command.NewVolumeObject(p.To)
	if p.toFile() {
		destination = command.Object{Name: "file " + p.To}
	}
	d.Change(destination, "content", "", "a copy of "+p.Volume).ID = p.SourceID.LV
	return nil
}

// planSource requires that the volume is idle, or is written by one running guest on this host.
func (k volumeSnapshot) planSource(ctx context.Context, p *snapshotPlan, src model.Volume) error {
	for _, h := range k.Engine.HoldsOf(src.ID) {
		if model.IsGuest(h.Owner) && h.Role == model.RoleWritable {
			return k.planGuest(ctx, p, src, h)
		}
	}
	if err := p.checkSource(src); err != nil {
		return err
	}
	plan := p.copy()
	if plan.Format == "" && src.Format() == storage.Qcow2 {
		plan.ToFormat = cmp.Or(plan.ToFormat, storage.Qcow2) // compacted, where that loses nothing
	}
	content, err := k.Sources().Choose(ctx, &plan, src, filepath.Dir(p.path("")))
	p.Format = plan.Format
	p.ToFormat = plan.ToFormat
	p.Tags = plan.Tags
	p.KeepsImage = plan.KeepsImage
	if plan.Method().Verbatim() && len(content.Backing) > 0 {
		p.Note = "; it needs the backing image " + content.Backing[0].Path
	}
	_, backing := content.Use(api.PartBacking)
	_, disk := content.Use(api.PartDisk)
	p.Template = !disk && (backing || len(content.Overlays) > 0)
	return cmp.Or(k.Sources().Readable(ctx, src, p.Template), err)
}

func (k volumeSnapshot) planGuest(ctx context.Context, p *snapshotPlan, src model.Volume, h model.Hold) error {
	g, err := k.Local().RunningWith(h.Guest, src)
	if err != nil {
		return err
	}
	if p.Bandwidth > 0 {
		return refuse.BadRequest("libvirt cannot limit the bandwidth of a running guest's backup; omit --bandwidth, or shut down guest %s",
			g.Name)
	}
	p.Guest = g.Name
	p.UUID = g.UUID
	p.SharedWith = g.UUID
	hasAgent := domain.HasAgent(g.XML)
	p.NoFreeze = hasAgent && guestcheck.NoFreeze(ctx, k.Records(), g.UUID)
	p.Agent = hasAgent && !p.NoFreeze

	content, err := k.runningSource(ctx, p, src)
	if h := content.Image.Header; h.Snapshots+h.Bitmaps > 0 {
		p.Note = "; it contains the current data only: internal snapshots and dirty bitmaps remain in " + src.Name()
	}
	if !content.Thin() {
		p.rawSize = content.VirtualSize() + content.Image.Header.Keys.Length
	}
	content.Image.Format = p.ToFormat
	p.Tags = content.Image.Tags()
	if content.Thin() {
		p.Tags = copyplan.WithThin(p.Tags, content.Image.Header.Size)
	}
	return err
}

// runningSource describes the disk of the running guest, and completes the plan's target and formats.
func (k volumeSnapshot) runningSource(ctx context.Context, p *snapshotPlan, src model.Volume) (storage.Volume, error) {
	content, err := k.Sources().Describe(ctx, src, p.Format, storage.SnapshotLive)
	if err != nil {
		return content, err
	}
	if err := copyplan.CheckFormat(&p.ToFormat, content.Image.Format); err != nil {
		return content, err
	}
	use, err := copies.RunningUse(content, p.Guest)
	if err != nil {
		return content, err
	}

	p.Target = use.Target
	p.Format = content.Image.Format
	if content.Image.Encrypted() && p.Format != p.ToFormat {
		return content, content.Check(storage.Convert)
	}
	return content, nil
}

func (k volumeSnapshot) planVolume(ctx context.Context, p *snapshotPlan) (_ command.Target, err error) {
	p.To, err = k.Destinations().UnusedName(ctx, p.To)
	if err != nil {
		return command.Target{}, err
	}
	vg := managedlv.VGOf(p.To)
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return command.Target{}, err
	}
	// The size of what is on a qcow2 volume is not known before it is read.
	if p.Format == storage.Raw && p.ToFormat == storage.Raw {
		if need := copyplan.RoundUp(p.Size, extent); need > free {
			return command.Target{}, k.Sizer().NoRoom(ctx, vg, need, free)
		}
		if err := p.fits(p.Size, extent); err != nil {
			return command.Target{}, err
		}
	}
	return command.PlannedTarget(p.To), p.fits(p.rawSize, extent)
}

// fits checks the size of a raw target, which QEMU requires to equal that of the disk.
func (p snapshotPlan) fits(virtual, extent int64) error {
	if p.running() && p.ToFormat == storage.Raw && copyplan.RoundUp(virtual, extent) != virtual {
		return refuse.BadRequest("the disk size (%d bytes) is not a multiple of the destination's extent size (%d bytes), "+
			"which a raw snapshot requires while guest %s is running; specify --to-format qcow2 or --to-file",
			virtual, extent, p.Guest)
	}
	return nil
}

// preparation creates the destination, and returns the steps of the job.
type preparation func(context.Context, activation.Owner, snapshotPlan) ([]job.Step, error)

// starter returns the function that starts the job of a preparation.
func (k volumeSnapshot) starter(prepare preparation) func(context.Context, *snapshotRun) error {
	return func(ctx context.Context, r *snapshotRun) error {
		steps, err := prepare(ctx, r.Plan.work(r.Key), r.Plan)
		if err != nil {
			return err
		}
		return jobrun.Start(ctx, k.Jobs, r.Key, r.Plan.action(), steps)
	}
}

// prepareIdle acquires the source, creates the destination and returns the steps of the job.
func (k volumeSnapshot) prepareIdle(ctx context.Context, w activation.Owner, p snapshotPlan) ([]job.Step, error) {
	src, err := managedlv.AcquirePlanned(ctx, k.Engine, w, p.Volume, p.SourceID, p.copy().Role())
	if err != nil {
		return nil, err
	}
	if err := p.checkSource(src); err != nil {
		return nil, err
	}
	plan := p.copy()
	virtual, need, err := k.Sources().Open(ctx, w, &plan, src)
	if err != nil {
		return nil, err
	}
	to, err := k.output(w, p).Create(ctx, dest.Spec{Format: p.ToFormat, Size: need})
	if err != nil {
		return nil, err
	}
	return to.FillFrom(ctx, dest.Image{Deps: k.Deps, Volume: src, Qcow2: p.KeepsImage}, plan.Copy(), virtual)
}

// prepareRunning creates the image that libvirt's backup job writes to, and returns the steps of the job.
func (k volumeSnapshot) prepareRunning(ctx context.Context, w activation.Owner, p snapshotPlan) ([]job.Step, error) {
	src, err := managedlv.LookupPlanned(ctx, k.Engine, p.Volume, p.SourceID)
	if err != nil {
		return nil, err
	}
	content, err := k.runningSource(ctx, &p, src)
	if err != nil {
		return nil, err
	}
	if err := k.PausedGuests().ActivatePaused(ctx, p.UUID); err != nil {
		return nil, err
	}
	doc, err := rpc.BackupXML(rpc.BackupDisk{Target: p.Target, To: p.path(w.Key), Format: p.ToFormat, Encryption: content.Image.Encryption})
	if err != nil {
		return nil, err
	}
	steps := func(image string) []job.Step {
		all := job.Steps("copying", step.BackupStep(p.UUID, doc, p.Agent))
		if p.ToFormat == storage.Qcow2 && !content.Image.Encrypted() { // checking would need the key
			all = append(all, job.Steps("verifying", []string{"qemu-img", "check", "-q", "-f", storage.Qcow2, image})...)
		}
		return all
	}
	if p.toFile() {
		part := p.file().Part(w.Key)
		return step.WithFiles(steps(part.Ref()), part), k.Destinations().CreateFileTarget(ctx, content, p.file(), w.Key, p.ToFormat, false)
	}
	source := copyplan.Source{Volume: content, UUID: p.UUID, Target: p.Target}
	want := copyplan.Wanted{Format: p.ToFormat, Thin: copyplan.IsThin(p.Tags), Flatten: true}
	need, err := copyplan.Decided(source, want, true).Size(ctx, k.Sizer(), managedlv.VGOf(p.To))
	if err != nil {
		return nil, err
	}
	extent, _, err := k.Engine.ExtentSize(ctx, managedlv.VGOf(p.To))
	if err != nil {
		return nil, err
	}
	if err := p.fits(need, extent); err != nil {
		return nil, err
	}
	if _, err := k.output(w, p).Create(ctx, dest.Spec{Format: p.ToFormat, Size: need}); err != nil {
		return nil, err
	}
	return steps(managedlv.Device(p.To)), k.Destinations().CreateTarget(ctx, content, managedlv.Device(p.To), p.ToFormat, false)
}

func (k volumeSnapshot) output(w activation.Owner, p snapshotPlan) dest.Dest {
	if p.toFile() {
		return dest.File{Deps: k.Deps, Key: w.Key, Target: p.file()}
	}
	return dest.NewVolume(k.Deps, w, p.To, p.Tags...)
}

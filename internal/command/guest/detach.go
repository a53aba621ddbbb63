package guest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

// guestDetach implements guest.detach. libvirt detaches the disk, and the guest's hold follows its status file.
// Unplugging is asynchronous and needs the guest's cooperation.
type guestDetach struct{ deps.Deps }

// detachPlan is the stored plan.
type detachPlan struct {
	api.DetachArgs
	UUID   string
	Volume string
	ID     model.VolumeID
	Target string
	Format string
	// Tags record on the volume what only the definition says about it.
	Tags []string `json:",omitempty"`
	// Spare is set if the disk remains in the definition; see model.TagDetached.
	Spare bool `json:",omitempty"`
	// Eject is set for a CD drive. Volume is empty if its medium is not a managed volume.
	Eject bool `json:",omitempty"`
	// Defined is set if the definition has the volume at another target than the running guest, or another medium in the drive.
	Defined *definedDisk `json:",omitempty"`

	isRunning bool // only for Describe
}

type definedDisk struct {
	Target string
	Volume string
	ID     model.VolumeID
}

// inDefinition returns the plan as it applies to the definition.
func (p detachPlan) inDefinition() detachPlan {
	if p.Defined != nil {
		p.Target, p.Volume, p.ID = p.Defined.Target, p.Defined.Volume, p.Defined.ID
	}
	return p
}

// observe reports whether the running guest and the definition still have the disk.
func (k guestDetach) observe(p detachPlan) (live, config bool, err error) {
	live, config, err = observeDisk(k.Deps, p.Guest, p.UUID, p.Target, p.Volume, p.ID)
	if d := p.Defined; err == nil && d != nil {
		_, config, err = observeDisk(k.Deps, p.Guest, p.UUID, d.Target, d.Volume, d.ID)
	}
	return live, config, err
}

func (p detachPlan) guest() definition.Guest { return definition.Guest{Name: p.Guest, UUID: p.UUID} }

func (p detachPlan) disk() rpc.Disk {
	return rpc.Disk{Device: deps.Device(p.Volume), Target: p.Target, Format: p.Format}
}

// unplugTimeout is how long a guest may take to release a disk.
const unplugTimeout = time.Minute

func (k guestDetach) Plan(ctx context.Context, a api.DetachArgs) (command.Plan, error) {
	p := detachPlan{DetachArgs: a}
	s, err := subjectOf(ctx, k.Deps, p.Guest, p.Persistent, &p.Live, &p.Config)
	if err == nil && s.running == nil {
		err = s.current.CheckNotSaved() // otherwise nothing would show that the image needs the volume
	}
	if err != nil {
		return command.Plan{}, err
	}
	if !a.Live && !a.Config {
		s.warnDefinedElsewhere(ctx, k.Deps)
	}
	p.UUID = s.uuid
	p.isRunning = s.current.Running()
	if p.Live && p.Config && !k.has(ctx, p, s.running) && k.has(ctx, p, s.defined) { // it was detached live before
		p.Live = false
	}
	doc := s.affected(p.Live, p.Config)[0]
	targets := []command.Target{deps.GuestTarget(p.UUID, p.Guest)}
	drive := driveOf(doc, p.Disk)
	switch err := k.planDisk(ctx, &p, doc); {
	case err == nil:
		targets = slices.Insert(targets, 0, command.Target{Volume: p.ID, Name: p.Volume})
	case drive.Empty:
		return command.Plan{}, api.Errorf(api.KindNotFound, "drive %s of guest %s is empty", p.Disk, p.Guest)
	case drive.Device == deviceCDROM:
		p.Target = p.Disk // the medium is a file, or its volume no longer exists
	default:
		return command.Plan{}, k.explainAbsence(err, p, s)
	}
	p.Eject = driveOf(doc, p.Target).Device == deviceCDROM
	if err := k.planBoth(ctx, &p, s); err != nil {
		return command.Plan{}, err
	}
	if err := k.checkNotCopied(p, s); err != nil {
		return command.Plan{}, err
	}
	if err := k.checkHardware(ctx, p, s); err != nil {
		return command.Plan{}, err
	}
	p.Spare = !p.Config && !p.Eject && s.defined != nil && k.has(ctx, p, s.defined)
	d, unread := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "check the effect on scheduled backups", unread)
	isBackedUp := slices.ContainsFunc(doc.Disks, func(disk domain.Disk) bool {
		return disk.Target == p.Target && disk.Role == model.RoleWritable
	})
	if !p.Eject && isBackedUp && d.Protects(p.UUID, p.Guest, doc.Tags) {
		api.Warn(ctx, api.WarnProtection, "", "the backups of guest %s no longer include %s, and the earlier ones expire", p.Guest, p.Volume)
	}
	return command.Plan{Targets: targets, Record: p}, nil
}

// explainAbsence adds a remedy to the refusal for a disk that only the definition on another host has.
func (k guestDetach) explainAbsence(refusal error, p detachPlan, s subject) error {
	isWanted := func(d lookup.Disk) bool { return d.Target == p.Disk || d.Top() == strings.TrimPrefix(p.Disk, "/dev/") }
	isAbsent := api.KindOf(refusal) == api.KindNotFound && !slices.ContainsFunc(s.current.Disks, isWanted)
	if !isAbsent || s.current.Registered {
		return refusal
	}
	for _, other := range s.current.Copies {
		if other.Host != k.Host && slices.ContainsFunc(other.Disks, isWanted) {
			return api.Errorf(api.KindNotFound, "%v, but its definition on %s has; to replace that definition, run %s",
				refusal, other.Host, api.Advise("virtlvm guest resolve %s --keep %s", p.Guest, k.Host))
		}
	}
	return refusal
}

// planBoth finds the disk in the definition, if it is also detached from the running guest. The two can differ.
func (k guestDetach) planBoth(ctx context.Context, p *detachPlan, s subject) error {
	if !p.Live || !p.Config {
		return nil
	}
	other := detachPlan{DetachArgs: p.DetachArgs, Target: p.Disk}
	if !k.has(ctx, other, s.defined) {
		if drive := driveOf(s.defined, p.Target); drive.Target != "" && !drive.Empty { // another disk, which stays
			p.Config = false
		}
		return nil
	}
	// A drive without a managed volume is unsupported, and is compared below.
	if err := k.planDisk(ctx, &other, s.defined); tolerate.Failed(err) && api.KindOf(err) != api.KindUnsupported {
		return err
	}
	switch medium := driveOf(s.defined, other.Target).Device == deviceCDROM; {
	case medium != p.Eject, !medium && other.ID != p.ID:
		return deps.BadRequest("%s is not the same disk in the running guest %s and in its definition; specify either --live or --config",
			p.Disk, p.Guest)
	case other.Target != p.Target, other.ID != p.ID:
		p.Defined = &definedDisk{other.Target, other.Volume, other.ID}
	}
	return nil
}

// checkNotCopied refuses a disk that a block job of the running guest is working on, or has yet to fill.
func (k guestDetach) checkNotCopied(p detachPlan, s subject) error {
	if s.running == nil {
		return nil
	}
	for _, v := range k.Engine.CachedTagged(model.TagRestoring) {
		if v.ID == p.ID {
			return api.StillCopying(v.Backfill(), p.Guest, v.Name())
		}
	}
	for _, disk := range s.running.Disks {
		// While a job other than a pull runs, the guest keeps the locks of all its images.
		keepsLock := p.Live && disk.Job.Type != domain.JobPull
		if disk.Target != p.Target && !keepsLock {
			continue
		}
		if err := k.Local().CheckNoJob(p.Guest, disk); err != nil {
			return err
		}
	}
	return nil
}

// checkHardware refuses a disk that the running guest cannot release, and warns if the guest boots from it.
func (k guestDetach) checkHardware(ctx context.Context, p detachPlan, s subject) error {
	if p.Eject {
		return nil
	}
	h, err := s.hardware(k.Deps)
	if err != nil {
		return err
	}
	if h.BootsFrom(p.Target) {
		api.Warn(ctx, api.WarnOther, "",
			"%s is the boot disk; after attaching another one, check the boot order with %s, and change it with %s",
			p.Target, api.Advise("virtlvm guest show %s", p.Guest), api.Advise("virtlvm guest set %s --boot DEVICES", p.Guest))
	}
	if !p.Live {
		return nil
	}
	if err := h.CheckUnplug(p.Target); err != nil {
		return deps.Unsupported("cannot detach disk %s from the running guest %s: %v; detach it with --config, and reboot the guest",
			p.Target, p.Guest, err)
	}
	return nil
}

// has reports whether a configuration contains the disk or medium.
func (k guestDetach) has(ctx context.Context, p detachPlan, doc *domain.Domain) bool {
	drive := driveOf(doc, p.Disk)
	return drive.Target != "" && !drive.Empty || k.planDisk(ctx, &p, doc) == nil
}

// notDetachable refuses a device that is not a <disk> element.
func (p detachPlan) notDetachable(disk domain.Disk) error {
	return deps.Unsupported("cannot detach %s from guest %s: it is the guest's %s device, not a disk; remove it with 'virsh edit'", p.Disk, p.Guest, disk.Device)
}

// planDisk finds the disk by its name or its volume.
func (k guestDetach) planDisk(ctx context.Context, p *detachPlan, doc *domain.Domain) error {
	for _, disk := range doc.Disks {
		ref, isLV, err := k.Resolver.Resolve(disk.Source)
		if err != nil || !isLV {
			if disk.Target == p.Disk && !disk.Drive() {
				return p.notDetachable(disk)
			}
			continue
		}
		name := ref.String()
		if ref.DMUUID != "" && strings.Contains(p.Disk, "/") {
			v, err := k.Engine.Lookup(ctx, p.Disk)
			if err == nil && v.ID.DMUUID() == ref.DMUUID {
				name = v.Name()
			}
		}
		if disk.Target != p.Disk && name != strings.TrimPrefix(p.Disk, "/dev/") {
			continue
		}
		if !disk.Drive() {
			return p.notDetachable(disk)
		}
		if ref.DMUUID != "" && !strings.Contains(p.Disk, "/") {
			return deps.Unsupported("disk %s of guest %s refers to %s; specify its volume as VG/LV instead of %s", p.Disk, p.Guest, disk.Source, p.Disk)
		}
		v, err := k.Engine.Lookup(ctx, name)
		if err != nil {
			return err
		}
		p.Volume, p.ID, p.Target, p.Format = v.Name(), v.ID, disk.Target, deps.FormatOf(disk.Source)
		p.Tags = k.sourceTags(ctx, disk.Source)
		return nil
	}
	if driveOf(doc, p.Disk).Target != "" {
		return deps.Unsupported("disk %s of guest %s is not a logical volume; detach it with 'virsh detach-disk'", p.Disk, p.Guest)
	}
	return api.Errorf(api.KindNotFound, "guest %s has no disk %s on %s", p.Guest, p.Disk, k.Host)
}

func (k guestDetach) Finish(ctx context.Context, c command.Command, p detachPlan, _ command.Status) (command.Verdict, error) {
	if c.Rebooted {
		return k.finishRebooted(ctx, c, p)
	}
	if !p.Live { // a running guest has the lock itself
		err := k.Editor().Lock(ctx, c.Key, p.guest())
		if deps.OutcomeUnknown(ctx, err) {
			return command.Verdict{}, err
		}
		if err != nil {
			return k.Conclude(ctx, c.Key, deps.NotDone("cannot detach disk %s of guest %s: %v", p.Target, p.Guest, err))
		}
	}
	v, err := k.detach(ctx, c, p)
	if err != nil || p.Live {
		return v, err
	}
	k.Editor().Unlock(ctx, c.Key, p.guest())
	return k.Conclude(ctx, c.Key, v)
}

// finishRebooted ends a command whose host has restarted. It may have been reported as failed, so a disk that is still in
// the definition stays there. The guest has stopped, so only the definition counts. The volume may have a new use by
// now, and is not tagged.
func (k guestDetach) finishRebooted(ctx context.Context, c command.Command, p detachPlan) (command.Verdict, error) {
	_, config, err := k.observe(p)
	if err != nil {
		return command.Verdict{}, err
	}
	if !p.Config || config {
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot detach disk %s of guest %s: %s was restarted during the command; repeat it",
			p.Target, p.Guest, k.Host))
	}

	defined := p.inDefinition()
	if err := spreadDrive(ctx, k.Deps, c.Key, p.guest(), defined.Target, defined.Volume); err != nil {
		return command.Verdict{}, err
	}
	p.Live = false
	return k.Conclude(ctx, c.Key, k.detached(ctx, p, ""))
}

// detach leaves the disk in the definition until the running guest has released it.
func (k guestDetach) detach(ctx context.Context, c command.Command, p detachPlan) (command.Verdict, error) {
	live, config, err := k.observe(p)
	if err != nil {
		return command.Verdict{}, err
	}
	if c.Cancelled != "" && (live && p.Live || config && !p.Live) {
		return deps.NotDone("cannot detach disk %s of guest %s: it was cancelled: %s", p.Target, p.Guest, c.Cancelled), nil
	}
	if p.Live && !live && p.Volume != "" {
		left, err := k.leftWith(ctx, c.Key, p)
		if c.Cancelled != "" && (err != nil || left != nil) {
			return deps.NotDone("cannot detach disk %s of guest %s: it was cancelled: %s", p.Target, p.Guest, c.Cancelled), nil
		}
		if err != nil {
			return command.Verdict{}, err
		}
		if left != nil {
			return *left, nil
		}
	}
	note := k.remember(ctx, c.Key, p)
	if p.Spare {
		if err := k.Engine.Retag(ctx, activation.Work{Key: c.Key}, deps.VolumeOf(model.Hold{Volume: p.ID, Name: p.Volume}), []string{model.TagDetached + p.UUID}, nil); err != nil {
			api.Warn(ctx, api.WarnLiveOnly, "", "'virtlvm guest delete' would delete %s with the guest: %v", p.Volume, err)
		}
	}
	if p.Live && live {
		err := k.removeFromGuest(ctx, p)
		if deps.OutcomeUnknown(ctx, err) {
			return command.Verdict{}, err
		}
		if live, config, err = k.still(ctx, p, err); deps.OutcomeUnknown(ctx, err) {
			return command.Verdict{}, err // the guest may have released the disk
		} else if err != nil {
			return deps.NotDone("cannot detach disk %s of guest %s: %v", p.Target, p.Guest, err), nil
		}
		switch {
		case live && k.Now().Sub(c.Created) > unplugTimeout:
			return deps.NotDone("guest %s did not release disk %s (%s) within %s; if it does so later, the lock is released automatically", p.Guest, p.Target, p.Volume, unplugTimeout), nil
		case live:
			return deps.NotYet("waiting for guest %s to release disk %s", p.Guest, p.Target), nil
		}
	}
	if p.Config && config {
		if err := k.removeFromDefinition(ctx, c.Key, p.inDefinition()); deps.OutcomeUnknown(ctx, err) {
			return command.Verdict{}, err
		} else if err != nil {
			return deps.NotDone("disk %s is still in the definition of guest %s: %v", p.Target, p.Guest, err), nil
		}
	}
	if p.Live {
		if err := k.Engine.Settle(ctx, p.UUID); err != nil {
			return command.Verdict{}, deps.Undetermined("%v", err)
		}
	}
	if d := p.inDefinition(); p.Config {
		if err := spreadDrive(ctx, k.Deps, c.Key, p.guest(), d.Target, d.Volume); err != nil {
			return command.Verdict{}, err
		}
		k.attribute(ctx, c.Key, p)
	}
	return k.detached(ctx, p, note), nil
}

// detached returns the verdict on a success, which ends with a note.
func (k guestDetach) detached(ctx context.Context, p detachPlan, note string) command.Verdict {
	if p.Eject {
		return deps.Done("ejected the medium from CD drive %s of guest %s%s%s", p.Target, p.Guest, places(p.Live, p.Config), note)
	}
	k.warnUnprotected(ctx, p)
	return deps.Done("guest %s no longer uses disk %s (%s)%s%s", p.Guest, p.Target, p.Volume, places(p.Live, p.Config), note)
}

// attribute tags a disk or a copied medium that has left the definition, so that guest.delete accounts for it.
func (k guestDetach) attribute(ctx context.Context, key string, p detachPlan) {
	v, err := k.Engine.Lookup(ctx, p.Volume)
	_, layer := v.OwningGuest()
	sharedMedium := p.Eject && !v.HasTag(model.TagMedium)
	unattributed := v.ID == p.ID && !layer && !v.HasTag(model.TagShared) && !sharedMedium
	if err == nil && unattributed {
		err = k.Engine.Retag(ctx, activation.Work{Key: key}, v, []string{model.TagGuest + p.UUID}, nil)
	}
	tolerate.Warn(ctx, "tag "+p.Volume+" with its guest, so 'virtlvm guest delete' will not list it", err)
}

// leftWith returns a verdict if the guest may have migrated with the disk: it is not running here, and the volume is
// held.
func (k guestDetach) leftWith(ctx context.Context, key string, p detachPlan) (*command.Verdict, error) {
	snap, err := k.Guests.Observe()
	if err != nil {
		return nil, deps.Undetermined("cannot determine whether guest %s is running on %s: %v", p.Guest, k.Host, err)
	}
	if snap.Liveness(p.UUID, p.Guest) == running.Alive {
		return nil, nil //nolint:nilnil // the guest has released the disk
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if deps.IsNotFound(err) {
		return nil, nil //nolint:nilnil // nobody has it
	}
	if err == nil {
		err = k.Engine.Free(ctx, activation.Work{Key: key}, v, model.RoleWritable)
	}
	verdict := command.Verdict{}
	switch api.KindOf(err) {
	case api.KindHeld:
		verdict = deps.NotDone("guest %s is no longer running on %s and may have migrated with disk %s: %v", p.Guest, k.Host, p.Target, err)
	case api.KindInUse:
		verdict = deps.NotYet("guest %s has stopped: %v", p.Guest, err)
	default:
		return nil, err
	}
	return &verdict, nil
}

// sourceTags are the tags for the format and encryption of a disk.
func (k guestDetach) sourceTags(ctx context.Context, source domain.Source) []string {
	image := (&storage.Scanner{Resolver: k.Resolver}).Image(source)
	if image.Sliced {
		return nil
	}
	if image.Encryption.Usage != "" {
		if uuid, err := k.Virt.SecretUUID(ctx, image.Encryption); err == nil {
			image.Encryption.UUID = uuid
		}
	}
	return storage.Layer{Image: image}.Tags()
}

// remember tags the volume; otherwise it would be attached as a plain raw disk next time. The note reports a failure.
func (k guestDetach) remember(ctx context.Context, key string, p detachPlan) (note string) {
	if len(p.Tags) == 0 {
		return ""
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if deps.IsNotFound(err) || err == nil && v.ID != p.ID {
		return ""
	}
	if err == nil {
		outdated := slices.DeleteFunc(slices.Clone(v.Tags), func(tag string) bool {
			return slices.Contains(p.Tags, tag) || !strings.HasPrefix(tag, model.TagFormat) && !strings.HasPrefix(tag, model.TagLUKS)
		})
		err = k.Engine.Retag(ctx, activation.Work{Key: key}, v, p.Tags, outdated)
	}
	if err != nil {
		k.Log.Warn("cannot tag a volume with the format of its image", "volume", p.Volume, "err", err)
		return fmt.Sprintf("; the volume could not be tagged: specify '--format %s', and --secret if it is encrypted, to attach it again", p.Format)
	}
	return ""
}

// still observes the disk after a detach request. libvirt's error counts only if the disk is present and is not being
// unplugged.
func (k guestDetach) still(_ context.Context, p detachPlan, refused error) (live, config bool, err error) {
	live, config, err = k.observe(p)
	if err == nil && live && refused != nil && !strings.Contains(refused.Error(), "in the process of unplug") {
		err = refused
	}
	return live, config, err
}

func (k guestDetach) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p detachPlan
	if err := deps.DecodePlanOrArgs(c, &p, &p.DetachArgs); err != nil {
		return command.Verdict{}, err
	}
	return gone(ctx, k.Deps, c, p.Guest, p.Live && !p.Config)
}

func (k guestDetach) Place(ctx context.Context, a api.DetachArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

func (guestDetach) Result(_ context.Context, _ command.Command, p detachPlan) any {
	return api.DiskResult{Guest: p.Guest, Volume: p.Volume, Target: p.Target, Live: p.Live, Config: p.Config}
}

func (k guestDetach) warnUnprotected(ctx context.Context, p detachPlan) {
	if !p.Config {
		return
	}
	protected, err := k.Protected(ctx, p.UUID)
	tolerate.Warn(ctx, "check the delete protection of the guest", err)
	if protected {
		api.Warn(ctx, api.WarnProtection, "", "the delete protection of guest %s no longer covers %s", p.Guest, p.Volume)
	}
}

package guest

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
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

	isRunning bool // only for Explain
}

type definedDisk struct {
	Target string
	Volume string
	ID     model.VolumeID
}

// inDefinition returns the plan as it applies to the definition.
func (p detachPlan) inDefinition() detachPlan {
	if p.Defined != nil {
		p.Target = p.Defined.Target
		p.Volume = p.Defined.Volume
		p.ID = p.Defined.ID
	}
	return p
}

// observe reports whether the running guest and the definition still have the disk.
func (k guestDetach) observe(p detachPlan) (live, config bool, err error) {
	live, config, err = observeDisk(k.Deps, p.Guest, p.UUID, p.Target, p.Volume, p.ID)
	if err != nil || p.Defined == nil {
		return live, config, err
	}
	_, config, err = observeDisk(k.Deps, p.Guest, p.UUID, p.Defined.Target, p.Defined.Volume, p.Defined.ID)
	return live, config, err
}

func (p detachPlan) guest() definition.Guest { return definition.Guest{Name: p.Guest, UUID: p.UUID} }

func (p detachPlan) disk() rpc.Disk {
	return rpc.Disk{Device: managedlv.Device(p.Volume), Target: p.Target, Format: p.Format}
}

type detachRun = kind.Run[detachPlan]

func (k guestDetach) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.DetachArgs, detachPlan]{
		Brief: true,
		Place: func(ctx context.Context, a api.DetachArgs) (string, error) {
			return k.Lookup().Place(ctx, a.Guest)
		},
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Stepwise(k.finish),
		Judge: func(ctx context.Context, r *detachRun) error {
			return judgeDrive(ctx, k.Deps, r.Executor, r.Plan.Guest, r.Plan.Live && !r.Plan.Config)
		},
		Unplanned: func(a api.DetachArgs) detachPlan { return detachPlan{DetachArgs: a} },
		Result: func(_ context.Context, r *detachRun) any {
			p := r.Plan
			return api.DiskResult{Guest: p.Guest, Volume: p.Volume, Target: p.Target, Live: p.Live, Config: p.Config}
		},
	})
}

func (k guestDetach) plan(ctx context.Context, a api.DetachArgs) (command.Plan, error) {
	p := detachPlan{DetachArgs: a}
	s, err := subjectOf(ctx, k.Deps, p.Guest, p.Persistent, &p.Live, &p.Config)
	if err != nil {
		return command.Plan{}, err
	}
	if s.running == nil {
		if err := s.current.CheckNotSaved(); err != nil { // otherwise nothing would show that the image needs the volume
			return command.Plan{}, err
		}
	}
	if !a.Live && !a.Config {
		s.warnDefinedElsewhere(ctx, k.Deps)
	}
	p.UUID = s.uuid
	p.isRunning = s.current.Running()
	changesBoth := p.Live && p.Config
	if changesBoth && !k.has(ctx, p, s.running) && k.has(ctx, p, s.defined) { // it was detached live before
		p.Live = false
	}
	doc := s.affected(p.Live, p.Config)[0]
	targets := []command.Target{command.GuestTarget(p.UUID, p.Guest)}
	drive := driveOf(doc, p.Disk)
	err = k.planDisk(ctx, &p, doc)
	switch {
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
	err = k.checkHardware(ctx, p, s)
	stop, err := s.deferToStop(ctx, err, p.Config)
	if err != nil {
		return command.Plan{}, err
	}
	isDiskOfRunningGuest := !p.Config && !p.Eject
	p.Spare = isDiskOfRunningGuest && s.defined != nil && k.has(ctx, p, s.defined)
	k.warnOfLostBackups(ctx, p, doc)
	return command.Plan{Targets: targets, Stop: stop, Record: p}, nil
}

func (k guestDetach) warnOfLostBackups(ctx context.Context, p detachPlan, doc *domain.Domain) {
	policies, unread := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "check the effect on scheduled backups", unread)
	isBackedUp := slices.ContainsFunc(doc.Disks, func(disk domain.Disk) bool {
		return disk.Target == p.Target && disk.Role == model.RoleWritable
	})
	if !p.Eject && isBackedUp && policies.Protects(p.UUID, p.Guest, doc.Tags) {
		api.Warn(ctx, api.WarnProtection, "", "the backups of guest %s no longer include %s, and the earlier ones expire",
			p.Guest, p.Volume)
	}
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
	isMedium := isCDDrive(driveOf(s.defined, other.Target))
	isOtherDisk := !isMedium && other.ID != p.ID
	if isMedium != p.Eject || isOtherDisk {
		return refuse.BadRequest("%s is not the same disk in the running guest %s and in its definition; specify either --live or --config",
			p.Disk, p.Guest)
	}
	if other.Target != p.Target || other.ID != p.ID {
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
		return noHotplug{refuse.Unsupported("cannot detach disk %s from the running guest %s: %v; detach it with --config, and reboot the guest",
			p.Target, p.Guest, err)}
	}
	return nil
}

// has reports whether a configuration contains the disk or medium.
func (k guestDetach) has(ctx context.Context, p detachPlan, doc *domain.Domain) bool {
	drive := driveOf(doc, p.Disk)
	isFilled := drive.Target != "" && !drive.Empty
	return isFilled || k.planDisk(ctx, &p, doc) == nil
}

// notDetachable refuses a device that is not a <disk> element.
func (p detachPlan) notDetachable(disk domain.Disk) error {
	return refuse.Unsupported("cannot detach %s from guest %s: it is the guest's %s device, not a disk; remove it with %s",
		p.Disk, p.Guest, disk.Device, api.Advise("virsh edit"))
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
			return refuse.Unsupported("disk %s of guest %s refers to %s; specify its volume as VG/LV instead of %s",
				p.Disk, p.Guest, disk.Source, p.Disk)
		}
		v, err := k.Engine.Lookup(ctx, name)
		if err != nil {
			return err
		}
		p.Volume = v.Name()
		p.ID = v.ID
		p.Target = disk.Target
		p.Format = guestdisk.FormatOf(disk.Source)
		p.Tags = k.sourceTags(ctx, disk.Source)
		return nil
	}
	if driveOf(doc, p.Disk).Target != "" {
		return refuse.Unsupported("disk %s of guest %s is not a logical volume; detach it with %s",
			p.Disk, p.Guest, api.Advise("virsh detach-disk"))
	}
	return api.Errorf(api.KindNotFound, "guest %s has no disk %s on %s", p.Guest, p.Disk, k.Host)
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

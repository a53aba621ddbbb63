package guest

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/userfiles"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/rpc"
)

// guestAttach implements guest.attach. libvirt calls no hook for hotplug, so the command acquires the volume,
// attaches it and then passes the hold to the guest. Finish does all the work, and skips the steps that the status
// file and the definition show as done.
type guestAttach struct{ deps.Deps }

// attachPlan is the stored plan.
type attachPlan struct {
	api.AttachArgs
	UUID string
	ID   model.VolumeID
	// Chain is the result of deps.Admit.
	Chain    []api.Image `json:",omitempty"`
	Cache    int64       `json:",omitempty"` // see definition.MetadataCache
	Version2 bool        `json:",omitempty"` // see definition.Version2
	// PreviousDrive is the <disk> element of the CD drive in the definition, restored on failure.
	PreviousDrive string          `json:",omitempty"`
	Slot          domainedit.Slot `json:",omitzero"`
	// NewDrive is set if the guest has no CD drive, and gets one with the medium.
	NewDrive bool `json:",omitempty"`
	// SecretUsage is that of rpc.Disk.
	SecretUsage string `json:",omitempty"`

	// These are only for Explain.
	isRunning      bool
	previousMedium string
}

func (p attachPlan) work(key string) activation.Owner {
	return activation.Owner{Key: key, Guest: p.UUID}
}

func (p attachPlan) guest() definition.Guest { return definition.Guest{Name: p.Guest, UUID: p.UUID} }

func (p attachPlan) disk() rpc.Disk {
	return rpc.Disk{
		Device: managedlv.Device(p.Volume), Target: p.Target, Format: p.Format, ReadOnly: p.ReadOnly, Secret: p.Secret,
		Chain: p.Chain, Cache: p.Cache, Version2: p.Version2, Slot: p.Slot, SecretUsage: p.SecretUsage, CDROM: p.NewDrive,
	}
}

// changesMedium reports whether the volume goes into an existing CD drive.
func (p attachPlan) changesMedium() bool { return p.CDROM && !p.NewDrive }

func (p attachPlan) role() model.Role {
	if p.ReadOnly {
		return model.RoleReadOnly
	}
	return model.RoleWritable
}

type attachRun = kind.Run[attachPlan]

func (k guestAttach) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.AttachArgs, attachPlan]{
		Brief: true,
		Place: func(ctx context.Context, a api.AttachArgs) (string, error) {
			return k.Lookup().Place(ctx, a.Guest)
		},
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Stepwise(k.finish),
		Judge: func(ctx context.Context, r *attachRun) error {
			return judgeDrive(ctx, k.Deps, r.Executor, r.Plan.Guest, r.Plan.Live && !r.Plan.Config)
		},
		Unplanned: func(a api.AttachArgs) attachPlan { return attachPlan{AttachArgs: a} },
		Result: func(_ context.Context, r *attachRun) any {
			p := r.Plan
			return api.DiskResult{Guest: p.Guest, Volume: p.Volume, Target: p.Target, Live: p.Live, Config: p.Config}
		},
	})
}

func (k guestAttach) plan(ctx context.Context, a api.AttachArgs) (command.Plan, error) {
	p := attachPlan{AttachArgs: a}
	s, err := subjectOf(ctx, k.Deps, p.Guest, p.Persistent, &p.Live, &p.Config)
	if err != nil {
		return command.Plan{}, err
	}
	if !a.Live && !a.Config {
		p.Persistent = true
		s.warnDefinedElsewhere(ctx, k.Deps)
	}
	p.isRunning = s.current.Running()
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	p.Volume = v.Name()
	p.ID = v.ID
	p.UUID = s.uuid
	if err := k.planRemainder(&p, s); err != nil {
		return command.Plan{}, err
	}
	if err := k.planMedium(ctx, &p, s); err != nil {
		return command.Plan{}, err
	}
	if err := k.checkResumable(p); err != nil {
		return command.Plan{}, err
	}
	if err := k.planVolume(ctx, &p, v); err != nil {
		return command.Plan{}, err
	}
	if err := k.matchEncryption(ctx, &p, s); err != nil {
		return command.Plan{}, err
	}
	err = k.planSlot(&p, s)
	stop, err := s.deferToStop(ctx, err, p.Config && !a.Live) // a stopped guest refuses --live
	if err != nil {
		return command.Plan{}, err
	}
	if stop.IsNeeded() {
		p.Live = false
		p.isRunning = false
		if err := k.planSlot(&p, s); err != nil {
			return command.Plan{}, stop.Obstacle
		}
	}
	targets := []command.Target{command.VolumeTarget(v, p.ReadOnly), command.GuestTarget(p.UUID, p.Guest)}
	return command.Plan{Targets: targets, Stop: stop, Record: p}, nil
}

// checkResumable refuses a hot-plug after which a paused guest could not resume.
func (k guestAttach) checkResumable(p attachPlan) error {
	if !p.Live || p.ReadOnly {
		return nil
	}
	g, err := k.Local().Active(p.Guest)
	if err != nil || g.State == guestdisk.StateRunning {
		return err
	}
	remedy := api.Textf("resume it first with %s", api.Advise("virtlvm guest resume %s", p.Guest))
	return k.PausedGuests().CheckPausedImage("attach a disk to paused guest "+p.Guest, remedy)
}

// fit returns nil if the volume's tags permit the requested access.
func (p attachPlan) fit(v model.Volume) error {
	if err := managedlv.CheckComplete(v); err != nil {
		return err
	}
	if v.HasTag(model.TagSuperseded) && !p.ReadOnly {
		return refuse.InUse("%s is superseded, so no guest may write it; specify --read-only, or attach a copy (%s)",
			v.Name(), api.Advise("virtlvm volume copy %s VG/LV", v.Name()))
	}
	if v.Template() && !p.ReadOnly {
		return refuse.Unsupported("%s is a template or cluster disk and cannot be attached as a writable disk; specify --read-only", v.Name())
	}
	return nil
}

// planVolume checks that the guest can use the volume.
func (k guestAttach) planVolume(ctx context.Context, p *attachPlan, v model.Volume) error {
	if err := p.fit(v); err != nil {
		return err
	}
	for _, h := range k.Engine.HoldsOf(v.ID) {
		isOtherGuest := h.Owner != p.UUID && model.IsGuest(h.Owner)
		conflicts := !p.ReadOnly || h.Mode == model.ModeEX
		if isOtherGuest && conflicts {
			return api.Errorf(api.KindHeld, "%s is in use on this host (%s) by %s as a %s disk", v.Name(), k.Host, h.Subject(), h.Role)
		}
	}
	content, err := k.attachable(ctx, *p, v)
	if err == nil || content.HeaderErr != nil { // the refusal reveals nothing about a foreign file
		chain, refused := k.Admission().AdmitPortable(ctx, content)
		p.Chain = chain
		err = cmp.Or(refused, err)
	}
	if err != nil {
		return err
	}
	if err := k.checkOtherGuests(ctx, *p, content); err != nil {
		return err
	}
	remedy := api.Textf("first run %s", api.Advise("virtlvm volume flatten %s", v.Name()))
	if err := deps.DepthsOf(k.Deps).Check(ctx, "the disk", len(content.Layers()), remedy); err != nil {
		return err
	}
	if !content.Declared && !p.CDROM {
		k.warnUndeclared(ctx, v)
	}
	p.Format = content.Image.Format
	p.Cache = definition.MetadataCache(content.Layers()...)
	p.Version2 = definition.Version2(content.Layers()...)
	return k.planSecret(ctx, p, content)
}

// warnUndeclared points out a qcow2 image that another tool has detached. A guest can forge a header, so that decides nothing.
func (k guestAttach) warnUndeclared(ctx context.Context, v model.Volume) {
	start, err := k.Sizer().Reader(ctx, v)(storage.Range{Length: 4096})
	if err != nil {
		tolerate.Warn(ctx, "check whether "+v.Name()+" contains a qcow2 image", err)
		return
	}
	if _, err := storage.ParseHeader(start, storage.Qcow2); err == nil {
		api.Warn(ctx, api.WarnOther, "", "%s has no known format and is attached as raw, but looks like a qcow2 image; "+
			"if it is one, detach it and specify --format qcow2", v.Name())
	}
}

// attachable describes a volume that the guest can use as requested.
func (k guestAttach) attachable(ctx context.Context, p attachPlan, v model.Volume) (storage.Volume, error) {
	op := storage.Attach
	if !p.ReadOnly {
		op |= storage.Write
	}
	content, err := k.Sources().Describe(ctx, v, p.Format, op)
	// No guest writes an outdated layer, so any may read it.
	harmless := p.ReadOnly && (v.Frozen() || v.HasTag(model.TagSuperseded))
	guest, isLayer := v.HasTagOf(model.TagLayer)
	if isLayer && guest != p.UUID && !harmless {
		if !content.InSnapshots() {
			return content, refuse.InUse("%s is still tagged as a snapshot layer of guest %s; run %s first",
				v.Name(), guest, api.Advise("virtlvm volume flatten %s", v.Name()))
		}
		return content, refuse.InUse("%s belongs to the snapshots of guest %s; attach a copy instead (%s)",
			v.Name(), guest, api.Advise("virtlvm volume snapshot %s --to-volume VG/LV", v.Name()))
	}
	return content, err
}

// planSecret finds the secret of an encrypted volume on this host.
func (k guestAttach) planSecret(ctx context.Context, p *attachPlan, v storage.Volume) (err error) {
	secret := cmp.Or(api.Encryption{UUID: p.Secret}, v.Image.Encryption)
	switch {
	case !v.Image.Encrypted() && p.Secret == "":
		return nil
	case !v.Image.Encrypted() && p.Format == storage.Qcow2:
		return refuse.BadRequest("the image on %s is not encrypted; omit --secret", v.Name())
	case secret.UUID+secret.Usage == "":
		return refuse.BadRequest("%s is encrypted; specify its libvirt secret with --secret", v.Name())
	}
	p.Secret, err = k.Virt.SecretUUID(ctx, secret)
	if err != nil {
		return api.Errorf(api.KindOf(err), "%s is encrypted, and %s %v; see %s", v.Name(), k.Host, err, api.Advise("virsh secret-define"))
	}
	return nil
}

// matchEncryption compares the encryption of a disk with that of the guest's other disks. If they name its secret by usage, so does
// the disk, because the UUID of such a secret can differ between hosts.
func (k guestAttach) matchEncryption(ctx context.Context, p *attachPlan, s subject) error {
	secret, encrypted := guestdisk.GuestSecret(s.defined, s.running)
	if !encrypted || p.CDROM {
		return nil
	}
	if p.Secret == "" && !p.ReadOnly {
		api.Warn(ctx, api.WarnProtection, "", "unlike other disks of guest %s, %s is not encrypted", p.Guest, p.Volume)
	}
	if p.Secret == "" || secret.UUID != "" {
		return nil
	}

	uuid, err := k.Virt.SecretUUID(ctx, secret)
	if inventory.IsGone(err) {
		return nil
	}
	if uuid == p.Secret {
		p.SecretUsage = secret.Usage
	}
	return err
}

// finish repeats a call that may still take effect even after a cancellation, because the volume must not be released while QEMU can
// get it. It undoes the command after any other error.
func (k guestAttach) finish(ctx context.Context, r *attachRun) error {
	if r.Rebooted {
		return k.finishRebooted(ctx, r)
	}
	err := k.attach(ctx, r.Command, r.Plan)
	if errors.Is(err, errTargetTaken) {
		err = k.attachAtFreeTarget(ctx, r)
	}
	if kind.IsOutcomeOpen(ctx, err) {
		return err
	}
	if err != nil {
		return k.undo(ctx, r, err)
	}
	return k.complete(ctx, r.Attempt, r.Plan)
}

// attachAtFreeTarget plans the command again under the lock. That fails if the user has specified or confirmed the target.
func (k guestAttach) attachAtFreeTarget(ctx context.Context, r *attachRun) error {
	next, err := command.Replan[attachPlan](view.New(ctx))
	if err != nil {
		return err
	}
	if err := command.Amend(ctx, next); err != nil {
		return err
	}
	r.Plan = next
	return k.attach(ctx, r.Command, next)
}

// finishRebooted ends a command whose host has restarted. It may have been reported as failed, and repeated on another
// host, so the disk is neither added nor taken back. The guest has stopped, so only the definition counts.
func (k guestAttach) finishRebooted(ctx context.Context, r *attachRun) error {
	p := r.Plan
	_, config, err := k.observe(p)
	if err != nil {
		return err
	}
	if !p.Config || !config {
		return kind.Failed("cannot attach %s to guest %s: %s was restarted during the command; repeat it", p.Volume, p.Guest, k.Host)
	}

	err = k.Locking().ConfirmReference(ctx, p.work(r.Key), p.Volume, p.ID)
	if inventory.IsGone(err) || api.KindOf(err) == api.KindInUse {
		return kind.Failed("cannot attach %s to guest %s: %v; disk %s remains in the definition on %s",
			p.Volume, p.Guest, err, p.Target, k.Host)
	}
	if err != nil {
		return err
	}
	p.Live = false
	return k.complete(ctx, r.Attempt, p)
}

// observe reports whether the running guest and the definition have the disk.
func (k guestAttach) observe(p attachPlan) (live, config bool, err error) {
	return observeDisk(k.Deps, p.Guest, p.UUID, p.Target, p.Volume, p.ID)
}

// complete ends a command that has attached the disk on this host.
func (k guestAttach) complete(ctx context.Context, r *kind.Attempt, p attachPlan) error {
	if p.Config {
		if err := spreadDrive(ctx, k.Deps, r.Key, p.guest(), p.Target, p.Volume); err != nil {
			return err
		}
	}
	if p.NewDrive {
		r.Note("the drive is new, on the bus %s", p.Slot.Bus)
	}
	if err := r.Release(ctx); err != nil {
		return err
	}

	v, unread := k.Engine.Lookup(ctx, p.Volume)
	tolerate.Warn(ctx, "remove the tag that marks the volume as detached", unread)
	if v.HasTag(model.TagDetached + p.UUID) {
		err := k.Engine.Retag(ctx, p.work(r.Key), v, nil, []string{model.TagDetached + p.UUID})
		tolerate.Warn(ctx, "remove the tag that marks the volume as detached", err)
	}
	if p.CDROM {
		return kind.Done("inserted %s into CD drive %s of guest %s%s", p.Volume, p.Target, p.Guest, places(p.Live, p.Config))
	}
	return kind.Done("guest %s now uses %s as disk %s%s", p.Guest, p.Volume, p.Target, places(p.Live, p.Config))
}

// attach runs the remaining steps. It changes the definition first, because that is easier to undo.
func (k guestAttach) attach(ctx context.Context, c command.Command, p attachPlan) error {
	live, config, err := k.observe(p)
	if err != nil {
		return err
	}
	if c.Cancelled != "" && !live {
		return errors.New(c.Cancellation())
	}
	if p.Config && !config {
		if err := k.Editor().Lock(ctx, c.Key, p.guest()); err != nil {
			return err
		}
		if err := k.addToDefinition(ctx, c.Key, p); err != nil {
			return err
		}
	}
	if !p.Live {
		if err := k.Locking().ConfirmReference(ctx, p.work(c.Key), p.Volume, p.ID); err != nil {
			return cmp.Or(k.restoreDefinition(ctx, c.Key, p), err)
		}
		return nil
	}
	if !live {
		if err := k.take(ctx, c, p); err != nil {
			return err
		}
		if err := k.addToGuest(ctx, p); err != nil {
			return err
		}
	}
	return k.confirmHeld(ctx, p)
}

// confirmHeld returns nil once the hold has passed to the running guest.
func (k guestAttach) confirmHeld(ctx context.Context, p attachPlan) error {
	if err := k.Engine.SyncHolds(ctx, p.UUID); err != nil {
		return refuse.Undetermined("%v", err)
	}
	for _, h := range k.Engine.HoldsOf(p.ID) {
		if h.Owner == p.UUID && h.Phase == model.PhaseHeld {
			return nil
		}
	}
	live, _, err := k.observe(p)
	if err == nil && !live {
		return fmt.Errorf("guest %s has stopped, or the disk was detached again", p.Guest)
	}
	return refuse.Undetermined("guest %s does not hold the lock on %s yet", p.Guest, p.Volume)
}

// take acquires the volume and its backing chain for the guest.
func (k guestAttach) take(ctx context.Context, c command.Command, p attachPlan) error {
	w := p.work(c.Key)
	v, err := k.Engine.Acquire(ctx, w, p.Volume, p.role())
	if err != nil {
		return err
	}
	if v.ID != p.ID {
		return refuse.InUse("%s was replaced by another volume after the command was submitted; repeat the command", p.Volume)
	}
	if err := p.fit(v); err != nil { // checked again under the lock
		return err
	}
	if p.Format != storage.Qcow2 {
		return nil
	}

	content, err := k.attachable(ctx, p, v)
	if err != nil {
		return err
	}
	if p.Chain == nil { // planned by an earlier release
		if _, err := k.Admission().AdmitPortable(ctx, content); err != nil {
			return err
		}
	}
	if err := userfiles.StillAdmitted(content.Layers(), p.Chain); err != nil {
		return err
	}
	return k.Sources().AcquireLayers(ctx, w, content.Backing)
}

// undo removes the disk from the definition and releases the volume.
func (k guestAttach) undo(ctx context.Context, r *attachRun, why error) error {
	p := r.Plan
	live, config, err := k.observe(p)
	if err != nil {
		return err
	}
	needsNoHotplug := !p.Live && r.Cancelled == ""
	isGuestDone := live || needsNoHotplug
	isDefinitionDone := config || !p.Config
	if isGuestDone && isDefinitionDone {
		return refuse.Undetermined("guest %s has disk %s although libvirt reported an error: %v", p.Guest, p.Target, why)
	}

	if p.Config && config && !live {
		err := k.restoreDefinition(ctx, r.Key, p)
		if kind.IsOutcomeOpen(ctx, err) {
			return err
		}
		if err != nil {
			r.Note("the disk remains in the definition: %s", command.OneLine(api.Textf("%v", err)))
		}
	}
	k.Editor().Unlock(ctx, r.Key, p.guest())
	return kind.Failed("cannot attach %s to guest %s: %v", p.Volume, p.Guest, why)
}

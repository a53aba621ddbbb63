package silence

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/libvirt/domain"
)

// Planning returns a context in which the volumes of registered guests need no answer of a silent host. It is only a prediction, so
// nothing may be destroyed with it.
func (j Judge) Planning(ctx context.Context) context.Context {
	return volume.WithExcuse(ctx, j.Predict)
}

// Predict is the volume.Excuse of Planning.
func (j Judge) Predict(ctx context.Context, v model.Volume, silent map[string]error) (volume.Ruling, error) {
	g, ruling, err := j.judge(ctx, v, silent)
	if err != nil || ruling.Needed != "" {
		return ruling, err
	}
	if len(j.Engine.HoldsBy(g.record.UUID)) > 0 {
		return ruling, nil
	}
	_, err = j.unlocked(ctx, activation.Owner{}, g)
	return ruling, err
}

// Locking is Planning for the work of a command. Before a volume is excused, the command acquires it, together with the record and all
// volumes of its guest. It acquires nothing while all hosts answer.
func (j Judge) Locking(ctx context.Context, w activation.Owner) context.Context {
	return volume.WithExcuse(ctx, func(ctx context.Context, v model.Volume, silent map[string]error) (volume.Ruling, error) {
		g, ruling, err := j.judge(ctx, v, silent)
		if err != nil {
			return ruling, j.finalIfRegistered(ctx, v, err)
		}
		if ruling.Needed == "" {
			ruling.Locked, err = j.lock(ctx, w, g, v)
		}
		return ruling, err
	})
}

// finalIfRegistered keeps a command from waiting for a host with the locks of a guest, which could not start meanwhile.
func (j Judge) finalIfRegistered(ctx context.Context, v model.Volume, err error) error {
	if uuid, unlisted := j.GuestOf(ctx, v); unlisted != nil || j.Registry.Registered(uuid) {
		return final(err)
	}
	return err
}

// Discarding returns a context in which a command can remove the volumes that it has created and never completed. Their tags
// attribute them to the command, and have kept every guest from starting with them.
func (j Judge) Discarding(ctx context.Context) context.Context {
	return volume.WithExcuse(ctx, func(_ context.Context, v model.Volume, silent map[string]error) (volume.Ruling, error) {
		hosts, err := j.recall(silent)
		return volume.Ruling{Needed: j.reportedUse(v, hosts)}, err
	})
}

// judge returns the guest of a volume, if its record speaks for the silent hosts.
func (j Judge) judge(ctx context.Context, v model.Volume, silent map[string]error) (guest, volume.Ruling, error) {
	g, ruling, err := j.examine(ctx, v, silent)
	if err != nil {
		err = api.Errorf(api.KindUnknown, "cannot determine whether a guest on %s uses %s: %v", firstOf(silent), v.Name(), err)
	}
	return g, ruling, err
}

func firstOf(silent map[string]error) string { return slices.Min(slices.Collect(maps.Keys(silent))) }

const notAttributed = "the volume belongs to no registered guest"

// examine is judge without the name of the volume in its error.
func (j Judge) examine(ctx context.Context, v model.Volume, silent map[string]error) (guest, volume.Ruling, error) {
	hosts, err := j.recall(silent)
	if err != nil {
		return guest{}, volume.Ruling{}, err
	}
	if use := j.reportedUse(v, hosts); use != "" {
		return guest{}, volume.Ruling{Needed: use}, nil
	}

	all, err := j.Engine.ManagedVolumes(ctx)
	if err != nil {
		return guest{}, volume.Ruling{}, err
	}
	disks := model.DisksOf(all)
	v = disks[v.ID.LV] // as it is now
	uuid, how := j.attribute(v, disks)
	if how == unattributed {
		return guest{}, volume.Ruling{}, hosts[0].waits(notAttributed)
	}
	g, err := j.read(ctx, uuid)
	if how == byDefinition && err == nil && !j.defines(g.dom, v, disks) { // the guest has lost it since the last scan
		err = errUnregistered
	}
	if errors.Is(err, errUnregistered) {
		return guest{}, volume.Ruling{}, hosts[0].waits(notAttributed)
	}
	if how == byOwner {
		if err := j.checkLastLock(ctx, v, hosts); err != nil {
			return guest{}, volume.Ruling{}, err
		}
	}

	g, err = j.speaksFor(ctx, uuid, silent)
	if err == nil {
		hosts.warn(ctx)
	}
	return g, volume.Ruling{}, err
}

// reportedUse completes the sentence "VOLUME ..." if an unregistered guest of a silent host has a volume.
func (j Judge) reportedUse(v model.Volume, hosts silentHosts) string {
	for _, host := range hosts {
		users := j.guestsOf(host, func(g volume.ReportedGuest) bool { return slices.Contains(g.Volumes, v.Name()) })
		if len(users) > 0 {
			return fmt.Sprintf("is used by guest %s on %s, which does not answer", users[0].Name, host.name)
		}
	}
	return ""
}

// attribution is how the shared storage connects a volume with a guest.
type attribution int

const (
	unattributed attribution = iota
	// byTag: it is a snapshot layer or a leftover of the guest, or the remainder of its deletion.
	byTag
	// byDefinition: the stored definition has it, or the volume that has superseded it.
	byDefinition
	// byOwner: it belongs to the guest, but is detached, so another guest could start with it.
	byOwner
)

// attribute returns the UUID of the guest that a volume belongs to. That guest need not be registered.
func (j Judge) attribute(v model.Volume, disks model.Disks) (uuid string, _ attribution) {
	if v.LV == "" || v.Template() {
		return "", unattributed
	}
	if uuid, isLayer := v.HasTagOf(model.TagLayer); isLayer {
		return uuid, byTag
	}
	if uuid := v.FormerGuest(); v.Leftover(uuid) != "" {
		return uuid, byTag
	}
	for _, e := range j.Registry.Entries() {
		if key, isMarked := v.HasTagOf(model.TagDeleting + e.UUID + ":"); isMarked && v.HasTag(model.TagIncomplete+key) {
			return e.UUID, byTag
		}
		if e.Guest == nil {
			continue
		}
		if dom, err := domain.ParseCached([]byte(e.Guest.Definition.XML)); err == nil && j.defines(dom, v, disks) {
			return e.UUID, byDefinition
		}
	}

	owner := disks.Of(v).Owner
	if owner == "" {
		owner, _ = v.HasTagOf(model.TagGuest)
	}
	if slices.Contains([]string{"", model.DiskIndependent, model.DiskUnknown}, owner) {
		return "", unattributed
	}
	return owner, byOwner
}

// defines reports whether a definition has a volume as its own: as a writable disk or its predecessor, as a medium that goes with the
// guest, or as a frozen backing image.
func (j Judge) defines(dom *domain.Domain, v model.Volume, disks model.Disks) bool {
	written := j.written(dom)
	isWritten := func(v model.Volume) bool { return slices.Contains(written, v.Name()) }
	if isWritten(v) {
		return true
	}
	if v.HasTag(model.TagSuperseded) {
		return slices.ContainsFunc(disks.Current(disks.Of(v).ID), isWritten)
	}

	isVolume := func(s domain.Source) bool { return j.Local.ImageName(s) == v.Name() }
	return slices.ContainsFunc(dom.Disks, func(disk domain.Disk) bool {
		isMedium := v.HasTag(model.TagMedium) && isVolume(disk.Source)
		return isMedium || (v.Frozen() && slices.ContainsFunc(disk.Backing, isVolume))
	})
}

// checkLastLock fails if a silent host has locked a usable volume last, perhaps for a guest that it has defined since its profile.
func (j Judge) checkLastLock(ctx context.Context, v model.Volume, hosts silentHosts) error {
	if !v.Current() || v.HasTag(model.TagMedium) {
		return nil
	}
	holder, err := j.Engine.LastHolder(ctx, v)
	if err != nil {
		return err
	}
	if host, isSilent := hosts.find(holder); isSilent {
		return host.waits("it was the last to lock the volume, which is detached")
	}
	return nil
}

// GuestOf returns the UUID of the guest that the shared storage attributes a volume to, or "".
func (j Judge) GuestOf(ctx context.Context, v model.Volume) (string, error) {
	all, err := j.Engine.ManagedVolumes(ctx)
	if err != nil {
		return "", err
	}
	uuid, _ := j.attribute(v, model.DisksOf(all))
	return uuid, nil
}

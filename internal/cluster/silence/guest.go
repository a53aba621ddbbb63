package silence

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/cluster/savedmemory"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// guest is a registered guest as its record has it now.
type guest struct {
	*registration.Guest
	record record.Record
	dom    *domain.Domain
}

var errUnregistered = errors.New("it is not registered")

// read returns a guest from the shared storage. A silent host may have changed or unregistered it since the last scan.
func (j Judge) read(ctx context.Context, uuid string) (guest, error) {
	rec, err := j.Records().Read(ctx, uuid, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return guest{}, err
	}
	if !rec.Volume.HasTag(model.TagRegistered) {
		return guest{}, errUnregistered
	}
	stored, err := registration.Decode(rec.Sections)
	if err != nil {
		return guest{}, err
	}
	dom, err := domain.ParseCached([]byte(stored.Definition.XML))
	return guest{Guest: stored, record: rec, dom: dom}, err
}

// CheckGuest returns nil if all live hosts have answered a lookup, or if the guest's record speaks for those that have not.
func (j Judge) CheckGuest(ctx context.Context, g lookup.Guest) error {
	if len(g.Hosts.Silent) == 0 {
		return nil
	}
	_, err := j.speaksFor(ctx, g.UUID, g.Hosts.Silent)
	return err
}

// speaksFor returns a guest whose record has all that the silent hosts know about it.
func (j Judge) speaksFor(ctx context.Context, uuid string, silent map[string]error) (guest, error) {
	g, err := j.read(ctx, uuid)
	if errors.Is(err, errUnregistered) {
		return guest{}, Wait(silent, "only it knows whether it defines or runs the guest, which is not registered")
	}
	if err != nil {
		return guest{}, Wait(silent, fmt.Sprintf("the record of the guest cannot be read (%v)", err))
	}
	hosts, err := j.recall(silent)
	if err != nil {
		return guest{}, err
	}
	if err := j.checkNotHeld(ctx, g, hosts); err != nil {
		return guest{}, err
	}
	for _, host := range hosts {
		if err := j.checkStored(ctx, g, host); err != nil {
			return guest{}, err
		}
	}
	return g, nil
}

// checkNotHeld predicts that the record cannot be locked, because the guest runs on a silent host or a command there has it.
func (j Judge) checkNotHeld(ctx context.Context, g guest, hosts silentHosts) error {
	lock, err := j.Locks.Lease(ctx, g.record.Volume.Name())
	if err != nil {
		return hosts[0].waits("the lock of the record of guest %s cannot be read (%v)", g.record.Name, err)
	}
	for _, holder := range lock.Hosts {
		if host, isSilent := hosts.find(holder.Host); isSilent && holder.Mode != string(model.ModeOff) {
			return host.waits("it holds the record of guest %s, which may be running there", g.record.Name)
		}
	}
	return nil
}

// checkStored fails if a host has something of a guest that the record lacks.
func (j Judge) checkStored(ctx context.Context, g guest, host silentHost) error {
	name := g.record.Name
	if g.record.Volume.HasTag(model.TagEdited + host.name) {
		return host.waits("it has an edit of guest %s that the record lacks", name)
	}

	ranThere := g.Run.Host.Name == host.name
	if ranThere && g.Run.Open {
		table, err := j.Registry.Hosts(ctx, g.record.Volume.VG)
		if lost, _ := g.Run.Host.Lost(table); err != nil || !lost {
			return host.waits("it has not stored how the last run of guest %s ended", name)
		}
	}

	isImageOutdated := !ranThere && g.Run.Serial > 0
	hasUnrecordedImage := slices.Contains(host.profile.Saved, g.record.UUID) && !isImageOutdated && g.Run.SavedOn() == ""
	if hasUnrecordedImage && !j.DiscardsMemory {
		return host.waits("it last reported a managed-save image of guest %s", name)
	}
	return nil
}

// Lock acquires the record and all volumes of a guest for a command that goes on without some hosts. It then repeats CheckGuest.
// An error is final, so that the command ends and releases the guest.
func (j Judge) Lock(ctx context.Context, w activation.Owner, uuid string, silent map[string]error) error {
	for len(silent) > 0 {
		g, err := j.speaksFor(ctx, uuid, silent)
		if err != nil {
			return final(err)
		}
		if acquired, err := j.lock(ctx, w, g); err != nil || !acquired {
			return err
		}
	}
	return nil
}

func final(err error) error { return api.WrapError(api.KindInUse, err.Error(), err) }

// lock acquires those of a guest's volumes and of some others that this host does not have yet, and reports whether there were any.
func (j Judge) lock(ctx context.Context, w activation.Owner, g guest, others ...model.Volume) (acquired bool, _ error) {
	missing, err := j.unlocked(ctx, w, g, others...)
	if err != nil || len(missing) == 0 {
		return false, err
	}
	if isRunningHere := len(j.Engine.HoldsBy(g.record.UUID)) > 0; isRunningHere {
		w.Guest = g.record.UUID
	}
	if err := j.Engine.AcquireAll(ctx, w, missing); err != nil {
		return false, api.Errorf(api.KindInUse, "cannot lock guest %s, which is necessary while a host does not answer: %v", g.record.Name, err)
	}
	return true, nil
}

// unlocked returns the record, the volumes of a guest and some others, as far as neither the command nor the guest holds them here.
// It fails if their locks would invalidate saved memory.
func (j Judge) unlocked(ctx context.Context, w activation.Owner, g guest, others ...model.Volume) ([]model.Volume, error) {
	all, err := j.Engine.ManagedVolumes(ctx)
	if err != nil {
		return nil, err
	}
	uuid := g.record.UUID
	written := j.written(g.dom)

	var missing []model.Volume
	isSaved := g.Run.SavedOn() != ""
	for _, v := range all {
		isOther := slices.ContainsFunc(others, func(other model.Volume) bool { return other.ID == v.ID })
		isOwn := slices.Contains(written, v.Name()) || v.HasTag(model.TagLayer+uuid)
		isRecord := v.ID == g.record.Volume.ID
		isWanted := isRecord || isOther || (isOwn && !v.Template())
		isHeld := j.isHeld(v, w, "") || (!isRecord && j.isHeld(v, w, uuid)) // the record must outlast a stop of the guest
		if isWanted && !isHeld {
			missing = append(missing, v)
			isSaved = isSaved || savedmemory.IsSaved(v)
		}
	}
	if isSaved && len(missing) > 0 && !j.DiscardsMemory {
		return nil, api.Errorf(api.KindInUse, "guest %s has saved memory, which would become invalid if its disks were locked, as is "+
			"necessary while a host does not answer; resume the guest first, or see %s", g.record.Name, api.Advise("virtlvm host list"))
	}
	return missing, nil
}

// isHeld reports whether a command, or else a guest if one is given, holds a volume on this host.
func (j Judge) isHeld(v model.Volume, w activation.Owner, uuid string) bool {
	return slices.ContainsFunc(j.Engine.HoldsOf(v.ID), func(h model.Hold) bool {
		key, _, isCommand := model.CommandOf(h.Owner)
		return h.Phase == model.PhaseHeld && (h.Owner == uuid || (isCommand && key == w.Key))
	})
}

// written returns the names of the images that only a guest writes.
func (j Judge) written(dom *domain.Domain) (names []string) {
	for _, disk := range dom.Disks {
		if disk.Role == model.RoleWritable && !disk.Transient {
			names = append(names, j.Local.ImageName(disk.Source))
		}
	}
	return names
}

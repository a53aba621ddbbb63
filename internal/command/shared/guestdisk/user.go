package guestdisk

import (
	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
)

// User is a running guest and the disk through which it writes a volume.
type User struct {
	Guest  string
	UUID   string
	Target string
}

// UserOf returns the running guest that writes a volume, or nil if no guest on this host does. It refuses
// most other uses, such as by a migrating guest or a block job.
// For a backing image or a template, stopping the guest would not help, so it leaves the refusal to storage.Volume.Check.
func (f Finder) UserOf(v model.Volume) (*User, error) {
	owner, isHeld, err := f.guestHold(v)
	if err != nil || !isHeld {
		return nil, err
	}
	g, err := f.Local().Active(owner.Guest)
	if err != nil {
		return nil, err
	}
	doc, err := domain.ParseStatus(g.XML)
	if err != nil {
		return nil, refuse.Undetermined("cannot read the disks of guest %s: %v", g.Name, err)
	}
	for _, disk := range doc.Disks {
		at, err := f.IsAt(disk.Source, v.Name(), v.ID)
		if err != nil {
			return nil, err
		}
		if !at || disk.Role != model.RoleWritable {
			continue
		}
		if err := f.Local().CheckNoJob(g.Name, disk); err != nil {
			return nil, err
		}
		return &User{Guest: g.Name, UUID: g.UUID, Target: disk.Target}, nil
	}
	if v.Template() || v.Retired() { // the rules for such volumes have the remedies
		return nil, nil //nolint:nilnil // the guest only reads it, and its lock refuses whatever those rules allow
	}
	return nil, refuse.InUse("%s is in use by guest %s as a %s volume, not as the top image of a writable disk; first stop it with %s",
		v.Name(), g.Name, owner.Role, api.Advise("virtlvm guest stop %s", g.Name))
}

// guestHold returns the hold of the one guest that has a volume as something other than a backing image.
func (f Finder) guestHold(v model.Volume) (owner model.Hold, isHeld bool, _ error) {
	for _, h := range f.Engine.HoldsOf(v.ID) {
		isBacking := h.Role == model.RoleBacking && h.Phase == model.PhaseHeld
		if !model.IsGuest(h.Owner) || isBacking {
			continue
		}
		if isHeld || inHandoff(h) {
			return owner, false, refuse.InUse("%s is held in shared mode on this host (%s) by %s; retry later",
				v.Name(), f.Host, h.Subject())
		}
		if h.Phase == model.PhaseEnding {
			return owner, false, refuse.InUse("%s is still being released after %s stopped; retry in a few seconds", v.Name(), h.Subject())
		}
		owner = h
		isHeld = true
	}
	return owner, isHeld, nil
}

// inHandoff reports whether another host may write an image that a guest holds.
func inHandoff(h model.Hold) bool {
	return h.Phase == model.PhaseLent || h.Phase == model.PhaseIncoming
}

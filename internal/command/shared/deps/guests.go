package deps

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// VolumeOf returns the managed volume of a disk's top image; ours is false if there is none.
func (d Deps) VolumeOf(ctx context.Context, dom *domain.Domain, disk domain.Disk) (v model.Volume, ours bool, err error) {
	ref, isLV, err := d.Resolver.Resolve(disk.Source)
	if _, candidate := domain.Candidate(err); candidate && !disk.Source.Optional {
		return v, false, Undetermined("disk %s of guest %s: %v", disk.Target, dom.Name, err)
	}
	if !isLV {
		return v, false, nil
	}
	name := ref.VG + "/" + ref.LV
	if ref.VG == "" {
		for _, h := range d.Engine.HoldsBy(dom.UUID) {
			if h.Volume.DMUUID() == ref.DMUUID {
				name = h.Name
			}
		}
		if name == "/" {
			return v, false, Undetermined("disk %s of guest %s refers to an inactive volume by UUID; change its path to /dev/VG/LV with 'virsh edit'", disk.Target, dom.Name)
		}
	}
	v, err = d.Engine.Lookup(ctx, name)
	if api.KindOf(err) == api.KindOutOfScope || disk.Source.Optional && IsNotFound(err) {
		return v, false, nil
	}
	return v, err == nil, err
}

// States and job names in libvirt's status files.
const (
	StatePaused  = "paused"
	StateRunning = "running"
	JobOut       = "migration out"
	JobIn        = "migration in"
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
func (d Deps) UserOf(v model.Volume) (*User, error) {
	var owner *model.Hold
	for _, h := range d.Engine.HoldsOf(v.ID) {
		switch {
		case !model.IsGuest(h.Owner), h.Role == model.RoleBacking && h.Phase == model.PhaseHeld:
			continue
		case owner != nil, h.Phase == model.PhaseLent, h.Phase == model.PhaseIncoming:
			return nil, InUse("%s is held in shared mode on this host (%s) by %s; retry later", v.Name(), d.Host, h.Subject())
		case h.Phase == model.PhaseEnding:
			return nil, InUse("%s is still being released after %s stopped; retry in a few seconds", v.Name(), h.Subject())
		}
		owner = &h
	}
	if owner == nil {
		return nil, nil //nolint:nilnil // nobody is an answer, not an error
	}
	g, err := d.Local().Active(owner.Guest)
	if err != nil {
		return nil, err
	}
	doc, err := domain.ParseStatus(g.XML)
	if err != nil {
		return nil, Undetermined("cannot read the disks of guest %s: %v", g.Name, err)
	}
	for _, disk := range doc.Disks {
		at, err := d.IsAt(disk.Source, v.Name(), v.ID)
		if err != nil {
			return nil, err
		}
		if !at || disk.Role != model.RoleWritable {
			continue
		}
		if err := d.Local().CheckNoJob(g.Name, disk); err != nil {
			return nil, err
		}
		return &User{g.Name, g.UUID, disk.Target}, nil
	}
	if v.Template() || v.Retired() { // the rules for such volumes have the remedies
		return nil, nil //nolint:nilnil // the guest only reads it, and its lock refuses whatever those rules allow
	}
	return nil, InUse("%s is in use by guest %s as a %s volume, not as the top image of a writable disk; first stop it with %s",
		v.Name(), g.Name, owner.Role, api.Advise("virtlvm guest stop %s", g.Name))
}

// FormatOf returns the format of a source. libvirt treats an undeclared format as raw.
func FormatOf(s domain.Source) string {
	if s.Format == "" {
		return FormatRaw
	}
	return s.Format
}

// FirstVG returns the VG of the first of some disks that is on a managed volume, or "".
func FirstVG(ctx context.Context, d Deps, dom *domain.Domain, disks []domain.Disk) (string, error) {
	for _, disk := range disks {
		v, managed, err := d.VolumeOf(ctx, dom, disk)
		if tolerate.Failed(err) {
			return "", err
		}
		if managed {
			return v.VG, nil
		}
	}
	return "", nil
}

// IsAt reports whether a source is a volume.
func (d Deps) IsAt(s domain.Source, name string, id model.VolumeID) (bool, error) {
	vg, lv, _ := strings.Cut(name, "/")
	at, err := d.Resolver.Names(s, vg, lv, id.DMUUID())
	if err != nil {
		return false, Undetermined("%v", err)
	}
	return at, nil
}

// RunsBackupTest reports whether the guest of a backup test is known to run on this host.
func RunsBackupTest(guests lookup.Guests) bool {
	now, _ := guests.Observe() //nolint:errcheck // the engine reports what is unreadable
	for _, g := range now.ByUUID {
		if g.Alive != running.Gone && strings.HasPrefix(g.Name, api.TestGuestPrefix) {
			return true
		}
	}
	return false
}

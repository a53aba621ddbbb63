package migration

import (
	"context"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
)

// Arrival announces a live migration for which a command has prepared new disks on this host.
type Arrival struct {
	Command string   // its key
	Disks   []string // paths of the images that QEMU will fill
	// From names the source if it must issue a grant. No lease shows that host once all disks are replaced.
	From string
	// Templates are the paths of read-only images that have already been copied.
	Templates []string
	// Replaced are the source's volumes that the guest will no longer use.
	Replaced []model.VolumeID
}

// provides reports whether an image is one of the prepared volumes.
func (a Arrival) provides(im inventory.Image) bool {
	path := "/dev/" + im.Need.Volume.Name()
	isNewDisk := slices.Contains(a.Disks, path) && im.Need.Volume.HasTag(model.TagCommand+a.Command)
	return im.Managed && (isNewDisk || slices.Contains(a.Templates, path))
}

// Arrivals holds the announced migrations. A restart forgets them, so that the hooks refuse those migrations.
type Arrivals struct {
	byGuest sync.Map // UUID to Arrival
	gate    gate.Store
}

// ExpectArrival announces the migration of a guest.
func (as *Arrivals) ExpectArrival(uuid string, a Arrival) { as.byGuest.Store(uuid, a) }

// ForgetArrival withdraws an announcement.
func (as *Arrivals) ForgetArrival(uuid string) { as.byGuest.Delete(uuid) }

// of returns the announcement that a domain fulfils, or the zero value.
func (as *Arrivals) of(d *domain.Domain) Arrival {
	value, _ := as.byGuest.Load(d.UUID)
	a, _ := value.(Arrival)
	for _, path := range a.Disks {
		if !slices.ContainsFunc(d.Disks, func(disk domain.Disk) bool { return disk.Source.Path == path }) {
			return Arrival{}
		}
	}
	return a
}

// prepareArrival decides the prepare hook of an announced migration that hands over no exclusive lock, and so has no
// grant. An ordinary start would refuse the new volumes as incomplete.
func (dst *Destination) prepareArrival(ctx context.Context, t activation.Request, call api.HookCall) (isMigration bool, err error) {
	if _, announced := dst.Arrivals.byGuest.Load(t.Owner); !announced {
		return false, nil
	}
	defer dst.Arrivals.ForgetArrival(t.Owner)
	d, err := domain.Parse(call.XML)
	if err != nil {
		return false, err
	}
	arrival, walks := dst.Arrivals.of(d), dst.Resolver.Walks(d)
	found, err := dst.Resolver.Next(ctx, walks)
	if err != nil || len(arrival.Disks) == 0 || !slices.ContainsFunc(found, arrival.provides) {
		return false, err
	}
	needs, err := inventory.MergeNeeds(found)
	if err == nil {
		err = dst.acquireAll(ctx, t, needs)
	}
	if err != nil {
		return true, err
	}
	// The walks continue with the backing images that only headers name.
	if _, err = dst.Acquirer.AcquireDomain(ctx, t, walks); err != nil {
		dst.Tracker.Abandon(context.WithoutCancel(ctx), t.Owner)
	}
	return true, err
}

// arrivalNeeds returns the needs for the prepared volumes. The XML of a migration omits undeclared backing images.
func (dst *Destination) arrivalNeeds(ctx context.Context, a Arrival, found []inventory.Image) ([]model.Need, error) {
	needs, err := inventory.MergeNeeds(slices.DeleteFunc(slices.Clone(found), func(f inventory.Image) bool { return !a.provides(f) }))
	for _, path := range a.Templates {
		name, isVolume := strings.CutPrefix(path, "/dev/")
		if err == nil && isVolume && !slices.ContainsFunc(needs, func(n model.Need) bool { return n.Volume.Name() == name }) {
			var v model.Volume
			v, err = dst.Catalog.ResolveName(ctx, name)
			needs = append(needs, model.Need{Volume: v, Role: model.RoleBacking})
		}
	}
	return needs, err
}

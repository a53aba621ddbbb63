package migration

import (
	"context"
	"slices"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/domain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/model"
)

// Arrival announces a live migration for which a command has prepared new disks on this host.
type Arrival struct {
	Command string   // its key
	Disks   []string // paths of the images that QEMU will fill
	// Templates are the paths of read-only images that have already been copied.
	Templates []string
	// Replaced are the source's volumes that the guest will no longer use.
	Replaced []model.VolumeID
}

// provides reports whether an image is one of the prepared volumes.
func (a Arrival) provides(im inventory.Image) bool {
	path := "/dev/" + im.Need.Volume.Name()
	return im.Managed && (slices.Contains(a.Templates, path) || slices.Contains(a.Disks, path) && im.Need.Volume.HasTag(model.TagCommand+a.Command))
}

// Arrivals holds the announced migrations. A restart forgets them, so that the hooks refuse those migrations.
type Arrivals struct {
	byGuest sync.Map // UUID to Arrival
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
	arrival := dst.Arrivals.of(d)
	found, err := dst.Resolver.Next(ctx, dst.Resolver.Walks(d))
	if err != nil || len(arrival.Disks) == 0 || !slices.ContainsFunc(found, arrival.provides) {
		return false, err
	}
	needs, err := inventory.MergeNeeds(found)
	if err != nil {
		return false, err
	}
	return true, dst.acquireAll(ctx, t, needs)
}

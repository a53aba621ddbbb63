package lookup

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Locks reads the locks of volumes.
type Locks interface {
	Lease(ctx context.Context, volume string) (api.Lock, error)
}

// checkLeases decides from the storage whether a guest that no answering host runs may run on a silent one. locked is set
// if such a host holds one of the guest's volumes. Otherwise, an error means that no lease proves the guest stopped.
func (l Lookup) checkLeases(ctx context.Context, g Guest) (locked bool, _ error) {
	if len(g.Hosts.Silent) == 0 || g.Running() {
		return false, nil
	}
	stopped := false
	for _, name := range l.exclusiveVolumes(ctx, g) {
		lock, err := l.Locks.Lease(ctx, name)
		for _, h := range lock.Hosts {
			if h.Mode != string(model.ModeOff) && !slices.Contains(g.Hosts.Answered, h.Host) && !slices.Contains(g.Hosts.Down, h.Host) {
				return true, undetermined(
					"cannot determine whether guest %s is running on %s, which holds %s but does not answer; see 'virtlvm host list'",
					g.Name, h.Host, name)
			}
		}
		stopped = stopped || err == nil && lock.Known == api.KnownLease && !lock.Converting
	}
	if stopped {
		return false, nil
	}
	return false, undetermined("cannot determine whether guest %s is running: %v; see 'virtlvm host list'", g.Name, g.Hosts.Err())
}

// exclusiveVolumes lists the volumes that a host must hold to run a guest. An outdated one proves nothing.
func (l Lookup) exclusiveVolumes(ctx context.Context, g Guest) (names []string) {
	for _, d := range g.Disks {
		if name, ok := d.volume(); ok && d.Writable {
			if v, err := l.Cluster.Lookup(ctx, name); err == nil && !v.Retired() && !v.HasTag(model.TagShared) {
				names = append(names, name)
			}
		}
	}
	if e, registered := l.registration(g.UUID); registered && e.Volume.VG != "" {
		names = append(names, e.Volume.Name())
	}
	return names
}

// CheckLocated refuses a guest that may be running on a host that does not answer. Call it before reporting that a guest
// is stopped, or that it is on this host.
func (g Guest) CheckLocated() error { return g.unlocated }

// Unconfirmed turns the error that no host has the guest into api.KindUnknown if a live host did not answer.
func (g Guest) Unconfirmed(err error) error {
	if api.KindOf(err) != api.KindNotFound || g.Hosts.Err() == nil {
		return err
	}
	return undetermined("cannot determine whether guest %s exists: no host that answers has it, and %v; see 'virtlvm host list'",
		g.asked, g.Hosts.Err())
}

package lookup

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Locks reads the locks of volumes.
type Locks interface {
	Lease(ctx context.Context, volume string) (api.Lock, error)
}

// Locate asks all hosts once for their copies of a guest. Unlike Identify, it chooses no copy and refreshes none. This host
// counts as silent if it cannot read its own guests.
func (l Lookup) Locate(ctx context.Context, q Query) Answers {
	all, err := l.Everywhere(ctx, q)
	if err != nil {
		all.Answered = slices.DeleteFunc(all.Answered, func(host string) bool { return host == l.Name })
		all.Silent[l.Name] = err
	}
	return all
}

// CheckLocated is Guest.CheckLocated for the result of Locate.
func (l Lookup) CheckLocated(ctx context.Context, name string, all Answers) error {
	_, err := l.checkLeases(ctx, name, all)
	return err
}

// checkLeases is the only proof that a guest which no answering host runs does not run on a silent one. locked is set if such a
// host holds one of the guest's volumes. Otherwise, an error means that no lease proves the guest stopped.
//
// A running guest need not have the disks of any definition, so one free lease proves nothing. The proof is the lease of its
// record, or else those of all disks of a definition that is not outdated.
func (l Lookup) checkLeases(ctx context.Context, name string, all Answers) (locked bool, _ error) {
	if len(all.Silent) == 0 || len(all.Running()) > 0 {
		return false, nil
	}

	proofs, others := l.evidence(ctx, all)
	isRead := map[string]bool{}
	for _, volume := range api.SortedSet(append(slices.Concat(proofs...), others...)) {
		lock, err := l.Locks.Lease(ctx, volume)
		for _, h := range lock.Hosts {
			isSilent := !slices.Contains(all.Answered, h.Host) && !slices.Contains(all.Down, h.Host)
			if isSilent && h.Mode != string(model.ModeOff) {
				return true, heldBySilent(name, h.Host, volume, all.Silent[h.Host])
			}
		}
		isRead[volume] = err == nil && lock.Known == api.KnownLease && !lock.Converting
	}

	for _, volumes := range proofs {
		if !slices.ContainsFunc(volumes, func(volume string) bool { return !isRead[volume] }) {
			return false, nil
		}
	}
	return false, undetermined("cannot determine whether guest %s is running: %v; see %s", name, all.Err(), api.Advise("virtlvm host list"))
}

func heldBySilent(guest, host, volume string, silence error) error {
	if _, isRefused := errors.AsType[*api.RefusedRelease](silence); isRefused {
		return undetermined("cannot determine whether guest %s is running on the host that holds %s: %v", guest, volume, silence)
	}
	return undetermined("cannot determine whether guest %s is running on %s, which holds %s but does not answer; see %s",
		guest, host, volume, api.Advise("virtlvm host list"))
}

// evidence lists the volumes that a host may hold if it runs a guest. It holds at least one of each set in proofs.
func (l Lookup) evidence(ctx context.Context, all Answers) (proofs [][]string, others []string) {
	for _, c := range all.Copies {
		disks, isComplete := l.exclusiveVolumes(ctx, c)
		var leased []string
		for _, v := range disks {
			others = append(others, v.Name())
			if v.HasLock() {
				leased = append(leased, v.Name())
			}
		}
		e, registered := l.registration(c.UUID)
		if registered && e.Volume.VG != "" {
			proofs = append(proofs, []string{e.Volume.Name()})
			continue
		}

		if isComplete && len(leased) > 0 {
			proofs = append(proofs, leased)
		}
		for _, v := range l.Cluster.CachedTagged(model.TagGuest + c.UUID) { // also those that only the running guest still has
			if isExclusive(v) {
				others = append(others, v.Name())
			}
		}
	}
	return proofs, others
}

// exclusiveVolumes lists the volumes that a host must hold to run a copy. isComplete is false if the copy is outdated, or if
// one of its volumes cannot be examined.
func (l Lookup) exclusiveVolumes(ctx context.Context, c Copy) (volumes []model.Volume, isComplete bool) {
	isComplete = true
	for _, d := range c.Disks {
		name, isVolume := d.volume()
		if !isVolume || !d.Writable {
			continue
		}
		v, err := l.Cluster.Lookup(ctx, name)
		switch {
		case api.KindOf(err) == api.KindOutOfScope:
		case err != nil, v.Retired():
			isComplete = false
		case isExclusive(v):
			volumes = append(volumes, v)
		}
	}
	return volumes, isComplete
}

// isExclusive reports whether a guest that writes a volume is its only holder.
func isExclusive(v model.Volume) bool {
	return !v.Retired() && !v.Template() && !v.HasTag(model.TagShared)
}

// CheckLocated refuses a guest that may be running on a host that does not answer. Call it before reporting that a guest
// is stopped, or that it is on this host.
func (g Guest) CheckLocated() error { return g.unlocated }

// Unconfirmed turns the error that no host has the guest into api.KindUnknown if a live host did not answer.
func (g Guest) Unconfirmed(err error) error {
	if api.KindOf(err) != api.KindNotFound || g.Hosts.Err() == nil {
		return err
	}
	return undetermined("cannot determine whether guest %s exists: no host that answers has it, and %v; see %s",
		g.asked, g.Hosts.Err(), api.Advise("virtlvm host list"))
}

package lease

import (
	"context"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/model"
)

// Holders returns the hosts, including this one, that hold the lease of a volume. lvUUID identifies the volume that
// owns the lock (the pool, for a thin volume), and offset is its LeaseOffset. An empty result means that the lease is
// free. A lease that is unreadable, invalid or belongs to another volume is an error of kind locking.
//
// An exclusive owner comes first. An owner that also has a shared row is either acquiring or converting the lock,
// which a single read cannot distinguish; it is listed once, as shared and converting. An owner without a shared row
// is listed as exclusive even if other hosts still have shared rows.
//
// Stale entries are omitted: those of dead hosts and those older than the host's current generation. A generation
// newer than the host table's is valid, because the table may lag by one renewal. A holder that is missing from the
// table has state unknown.
func (r *Reader) Holders(ctx context.Context, vg string, offset int64, lvUUID string) ([]model.Holder, error) {
	row, err := r.lease(ctx, vg, offset, lvUUID)
	if err != nil {
		return nil, wrapError(err, "cannot read the holders of volume %s in %s", lvUUID, vg)
	}
	named := candidates(row)
	if len(named) == 0 {
		return nil, nil
	}
	// Read the lease before the hosts: a host that joins in between can only get a newer generation.
	hosts, err := r.hosts(ctx, vg)
	if err != nil {
		return nil, wrapError(err, "cannot determine whether the holders of volume %s in %s are alive", lvUUID, vg)
	}
	return living(named, hosts), nil
}

// lease reads one lease and verifies that it belongs to the volume.
func (r *Reader) lease(ctx context.Context, vg string, offset int64, lvUUID string) (leaseRow, error) {
	if offset <= 0 || lvUUID == "" {
		return leaseRow{}, parseError("it has no lease of its own")
	}
	rows, err := r.readPart(ctx, vg, part{offset, offset})
	if err != nil {
		return leaseRow{}, err
	}
	if len(rows) != 1 {
		return leaseRow{}, parseError("the disk has %d leases at offset %d", len(rows), offset)
	}
	if row := rows[0]; row.delta || row.offset != offset || row.resource != lvUUID {
		return leaseRow{}, parseError("the lease at offset %d belongs to %q at %d", offset, row.resource, row.offset)
	}
	return rows[0], nil
}

// HoldersAll reads the leases of several volumes in a VG. offsets maps the UUID of each lock-owning volume to its
// LeaseOffset. A volume whose lease is not at that offset is omitted, which means unknown rather than free. Nearby
// leases are read as one range.
func (r *Reader) HoldersAll(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error) {
	rows, err := r.leases(ctx, vg, offsets)
	switch {
	case err != nil:
		return nil, err
	case len(rows) == 0:
		return map[string][]model.Holder{}, nil
	}
	return r.liveHolders(ctx, vg, rows)
}

// Sharers is HoldersAll for locks that lvmlockd reports as shared on this host. A sole shared holder must then be this
// host. If that applies to every lease, Sharers skips the host query and returns holders without names.
func (r *Reader) Sharers(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error) {
	rows, err := r.leases(ctx, vg, offsets)
	if err != nil {
		return nil, err
	}
	found := map[string][]model.Holder{}
	for _, row := range rows {
		named := candidates(row)
		if len(named) != 1 || named[0].Mode != model.ModeSH || named[0].Converting {
			return r.liveHolders(ctx, vg, rows)
		}
		named[0].Self, named[0].State = true, model.HostLive
		found[row.resource] = named
	}
	return found, nil
}

// HoldersKnown is HoldersAll with a cached host table. It uses the cache if that contains every holder in the
// generation of its lease, and showed the remote holders alive no longer than age ago. Holder identities are therefore
// exact, but liveness may be out of date.
func (r *Reader) HoldersKnown(ctx context.Context, vg string, offsets map[string]int64, age time.Duration) (map[string][]model.Holder, error) {
	rows, err := r.leases(ctx, vg, offsets)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	known := r.known[vg]
	r.mu.Unlock()
	found := map[string][]model.Holder{}
	for _, row := range rows {
		named := candidates(row)
		for _, h := range named {
			if !known.names(h, r.monotonic(), age) {
				return r.liveHolders(ctx, vg, rows)
			}
		}
		found[row.resource] = living(named, known.hosts)
	}
	return found, nil
}

// leases reads the leases at the given offsets.
func (r *Reader) leases(ctx context.Context, vg string, offsets map[string]int64) ([]leaseRow, error) {
	var rows []leaseRow
	for _, part := range together(offsets) {
		some, err := r.readPart(ctx, vg, part)
		if err != nil {
			return nil, wrapError(err, "cannot read the leases of %s", vg)
		}
		for _, row := range some {
			if offset, wanted := offsets[row.resource]; wanted && !row.delta && row.offset == offset {
				rows = append(rows, row)
			}
		}
	}
	return rows, nil
}

// readPart reads all leases in a range.
func (r *Reader) readPart(ctx context.Context, vg string, p part) ([]leaseRow, error) {
	if p.first == p.last {
		row, isRead, err := r.readSingle(ctx, vg, p.first)
		if err != nil {
			return nil, err
		}
		if isRead {
			return []leaseRow{row}, nil
		}
	}
	out, err := r.dump(ctx, vg, p.first, p.last-p.first+leaseSize)
	if err != nil {
		return nil, err
	}
	rows, err := parseDump(out, lockspacePrefix+vg)
	if err != nil {
		return nil, err
	}
	return r.settled(ctx, vg, rows)
}

// liveHolders returns the holders of leases, checked against the host table.
func (r *Reader) liveHolders(ctx context.Context, vg string, rows []leaseRow) (map[string][]model.Holder, error) {
	hosts, err := r.hosts(ctx, vg)
	if err != nil {
		return nil, wrapError(err, "cannot determine whether the lock holders in %s are alive", vg)
	}
	found := map[string][]model.Holder{}
	for _, row := range rows {
		found[row.resource] = living(candidates(row), hosts)
	}
	return found, nil
}

// maxGap is the largest distance in bytes between leases that are read together. Beyond it, starting another sanlock
// process is faster.
const maxGap = 32 * leaseSize

// part is a disk range from its first lease to its last.
type part struct{ first, last int64 }

// together groups the known offsets into ordered ranges.
func together(offsets map[string]int64) []part {
	var parts []part
	for _, offset := range slices.Sorted(maps.Values(offsets)) {
		n := len(parts)
		switch {
		case offset <= 0: // unknown
		case n > 0 && offset-parts[n-1].last <= maxGap:
			parts[n-1].last = offset
		default:
			parts = append(parts, part{offset, offset})
		}
	}
	return parts
}

// twins reports whether another host that is not dead has the same name.
func twins(h Host, hosts map[int]Host) bool {
	for _, other := range hosts {
		if other.ID != h.ID && other.Name == h.Name && other.State != model.HostDead {
			return true
		}
	}
	return false
}

// candidates returns the holders recorded in a lease.
func candidates(row leaseRow) []model.Holder {
	var named []model.Holder
	owner := sharedRow{host: row.owner, gen: row.gen}
	if row.timestamp != 0 && !slices.Contains(row.shared, owner) {
		named = append(named, model.Holder{HostID: row.owner, Gen: row.gen, Mode: model.ModeEX})
	}
	for _, s := range row.shared {
		named = append(named, model.Holder{HostID: s.host, Gen: s.gen, Mode: model.ModeSH, Converting: row.timestamp != 0 && s == owner})
	}
	return named
}

// living removes stale holders, as defined by Holders.
func living(named []model.Holder, hosts map[int]Host) []model.Holder {
	var holders []model.Holder
	for _, h := range named {
		host, known := hosts[h.HostID]
		h.State, h.Host, h.Self = model.HostUnknown, host.Name, host.Self
		h.Twin = host.Name != "" && twins(host, hosts)
		switch {
		case known && h.Gen < host.Gen:
			continue
		case known && h.Gen == host.Gen:
			if host.State == model.HostDead {
				continue
			}
			h.State, h.FreeIn = host.State, host.FreeIn
		}
		holders = append(holders, h)
	}
	return holders
}

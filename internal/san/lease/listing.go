package lease

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"virtlvm/internal/base/directio"
	"virtlvm/internal/base/model"
)

// List is HoldersAll for display. sanlock's tool reads each lease whole, which is up to 8 MiB. List reads only the leader
// record and the sectors of the hosts that sanlock knows, and leaves the leases that it cannot interpret to the tool. It
// can miss a shared holder that has joined the lockspace since this host's last renewal.
func (r *Reader) List(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error) {
	rest := maps.Clone(offsets) // after a timeout, the reads outlive this call
	found, err := withDisk(ctx, r, vg, func(ctx context.Context, disk leaseDisk) (map[string][]model.Holder, error) {
		hosts, err := r.sharedHosts(ctx, vg)
		if err != nil {
			return nil, wrapError(err, "cannot determine whether the lock holders in %s are alive", vg)
		}
		return disk.holders(ctx, vg, rest, hosts), nil
	})
	if err != nil && !errors.Is(err, errNoDisk) {
		return nil, err
	}
	maps.DeleteFunc(rest, func(uuid string, _ int64) bool { _, done := found[uuid]; return done })
	dumped, err := r.HoldersAll(ctx, vg, rest)
	if err != nil {
		return nil, err
	}
	maps.Copy(dumped, found)
	return dumped, nil
}

// holders returns the holders of the leases that it can interpret. It reads many leases side by side.
func (d leaseDisk) holders(ctx context.Context, vg string, offsets map[string]int64, hosts map[int]Host) map[string][]model.Holder {
	const fewestPerReader, readers = 16, 16
	var mu sync.Mutex
	var reading sync.WaitGroup
	found := map[string][]model.Holder{}
	for uuids := range slices.Chunk(slices.Collect(maps.Keys(offsets)), max(fewestPerReader, len(offsets)/readers+1)) {
		part := map[string]int64{}
		for _, uuid := range uuids {
			part[uuid] = offsets[uuid]
		}
		reading.Go(func() {
			_ = directio.WithBuffer(block, func(buffer []byte) error { //nolint:errcheck // List leaves these leases to the tool
				read := leaseDisk{d.file, buffer}.readEach(ctx, vg, part, hosts)
				mu.Lock()
				defer mu.Unlock()
				maps.Copy(found, read)
				return nil
			})
		})
	}
	reading.Wait()
	return found
}

func (d leaseDisk) readEach(ctx context.Context, vg string, offsets map[string]int64, hosts map[int]Host) map[string][]model.Holder {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(hosts)), func(id int) bool { return hosts[id].State == model.HostDead })
	found := map[string][]model.Holder{}
	for uuid, offset := range offsets {
		if offset <= 0 {
			continue
		}
		if row, err := readLease(d.lease(ctx, offset), lockspacePrefix+vg, ids); err == nil && row.resource == uuid {
			found[uuid] = living(candidates(row), hosts)
		}
	}
	return found
}

package lease

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/model"
)

// listTimeout bounds the direct reads of one listing.
const listTimeout = time.Minute

// List is HoldersAll for display. sanlock's tool reads each lease whole, which is up to 8 MiB. List reads only the leader
// record and the sectors of the hosts that sanlock knows, and leaves the leases that it cannot interpret to the tool. It
// can miss a shared holder that has joined the lockspace since this host's last renewal.
func (r *Reader) List(ctx context.Context, vg string, offsets map[string]int64) (map[string][]model.Holder, error) {
	disk, err := r.openDisk(vg)
	if err != nil {
		return r.HoldersAll(ctx, vg, offsets)
	}
	hosts, err := r.hosts(ctx, vg)
	if err != nil {
		disk.close()
		return nil, wrapError(err, "cannot determine whether the lock holders in %s are alive", vg)
	}
	found, err := disk.holders(ctx, vg, offsets, hosts)
	if err != nil {
		return nil, err
	}
	rest := maps.Clone(offsets)
	maps.DeleteFunc(rest, func(uuid string, _ int64) bool { _, done := found[uuid]; return done })
	dumped, err := r.HoldersAll(ctx, vg, rest)
	if err != nil {
		return nil, err
	}
	maps.Copy(found, dumped)
	return found, nil
}

// holders reads leases with a deadline, and closes the disk when the reads have ended.
func (d leaseDisk) holders(ctx context.Context, vg string, offsets map[string]int64, hosts map[int]Host) (map[string][]model.Holder, error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(hosts)), func(id int) bool { return hosts[id].State == model.HostDead })
	done := make(chan map[string][]model.Holder, 1)
	go func() {
		found := map[string][]model.Holder{}
		for uuid, offset := range offsets {
			if offset <= 0 || ctx.Err() != nil {
				continue
			}
			if row, err := readLease(d.lease(offset), lockspacePrefix+vg, ids); err == nil && row.resource == uuid {
				found[uuid] = living(candidates(row), hosts)
			}
		}
		d.close()
		done <- found
	}()
	select {
	case found := <-done:
		return found, nil
	case <-ctx.Done():
		return nil, api.WrapError(api.KindStuck, fmt.Sprintf("cannot read the leases of %s: the storage does not respond", vg), ctx.Err())
	}
}

package lease

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// diskTimeout bounds one use of a lease volume.
const diskTimeout = time.Minute

// errNoDisk means that the lease volume cannot be opened. sanlock's tool can report why.
var errNoDisk = errors.New("cannot open the lease volume")

// leaseDisk is a lease volume, opened past the page cache because other hosts write to it.
type leaseDisk struct {
	file   *os.File
	buffer []byte // aligned for direct I/O
}

// withDisk calls use with the lease volume of a VG. A read from stalled storage cannot be interrupted, so use may
// outlive the call, and must not modify anything that the caller reads.
func withDisk[T any](ctx context.Context, r *Reader, vg string, use func(context.Context, leaseDisk) (T, error)) (none T, _ error) {
	ctx, cancel := context.WithTimeout(ctx, diskTimeout)
	defer cancel()
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		disk, err := openDisk(r.lockVolume(vg))
		if err != nil {
			done <- result{err: errors.Join(errNoDisk, err)}
			return
		}
		value, err := use(ctx, disk)
		disk.close()
		done <- result{value, err}
	}()
	select {
	case res := <-done:
		return res.value, res.err
	case <-ctx.Done():
		return none, api.WrapError(api.KindStuck, fmt.Sprintf("cannot read the leases of %s: the storage does not respond; check the paths to it", vg), ctx.Err())
	}
}

func openDisk(path string) (leaseDisk, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) { // a file without direct I/O; block devices always have it
		file, err = os.Open(path)
	}
	if err != nil {
		return leaseDisk{}, err
	}
	buffer, err := unix.Mmap(-1, 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return leaseDisk{}, errors.Join(err, file.Close())
	}
	return leaseDisk{file, buffer}, nil
}

func (d leaseDisk) close() { _, _ = unix.Munmap(d.buffer), d.file.Close() }

// lease returns the reader of the lease at an offset.
func (d leaseDisk) lease(ctx context.Context, offset int64) blockReader {
	return func(at int64) ([]byte, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if _, err := d.file.ReadAt(d.buffer, offset+at); err != nil {
			return nil, err
		}
		return bytes.Clone(d.buffer), nil
	}
}

// settled corrects dumped leases that their owner has released, which `sanlock direct dump` does not always show. A
// lease that is unreadable keeps its owner.
func (r *Reader) settled(ctx context.Context, vg string, rows []leaseRow) ([]leaseRow, error) {
	owned := func(row leaseRow) bool { return row.timestamp != 0 }
	if !slices.ContainsFunc(rows, owned) {
		return rows, nil
	}
	corrected, err := withDisk(ctx, r, vg, func(ctx context.Context, disk leaseDisk) ([]leaseRow, error) {
		rows := slices.Clone(rows)
		for i, row := range rows {
			if !owned(row) {
				continue
			}
			read := disk.lease(ctx, row.offset)
			if l, err := readLeader(read); err == nil && int(l.Owner) == row.owner { //nolint:gosec // checked
				if free, _ := l.released(read); free {
					rows[i].timestamp = 0
				}
			}
		}
		return rows, nil
	})
	if errors.Is(err, errNoDisk) {
		return rows, nil
	}
	return corrected, err
}

package lease

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/directio"
)

// diskTimeout bounds one use of a lease volume.
const diskTimeout = time.Minute

// errNoDisk means that the lease volume cannot be opened. sanlock's tool can report why.
var errNoDisk = errors.New("cannot open the lease volume")

// leaseDisk is a lease volume, opened for direct I/O.
type leaseDisk struct {
	file   *os.File
	buffer []byte // aligned for direct I/O
}

// withDisk calls use with the lease volume of a VG, under the rules of directio.Await.
func withDisk[T any](ctx context.Context, r *Reader, vg string, use func(context.Context, leaseDisk) (T, error)) (T, error) {
	value, err := directio.Await(ctx, diskTimeout, func(ctx context.Context) (value T, _ error) {
		file, err := directio.Open(r.lockVolume(vg), os.O_RDONLY)
		if err != nil {
			return value, errors.Join(errNoDisk, err)
		}
		defer func() { _ = file.Close() }()
		err = directio.WithBuffer(block, func(buffer []byte) (err error) {
			value, err = use(ctx, leaseDisk{file, buffer})
			return err
		})
		return value, err
	})
	if errors.Is(err, directio.ErrStalled) {
		err = api.WrapError(api.KindStuck, fmt.Sprintf("cannot read the leases of %s: the storage does not respond; check the paths to it", vg), context.DeadlineExceeded)
	}
	return value, err
}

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
				if free, _ := l.released(read); free { //nolint:errcheck // an unreadable lease keeps its owner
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

package lease

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// MetadataLock is the lock of a VG, or LVM's global lock, while a program on this host holds it.
type MetadataLock struct {
	VG      string         `json:"vg"` // for the global lock, the VG that stores it
	Global  bool           `json:"global,omitempty"`
	Mode    model.LockMode `json:"mode"`
	Version string         `json:"version"` // lvmlockd increments it with each change of the metadata
	PID     int            `json:"pid"`
	Program string         `json:"program"`
}

// parseMetadataLock reads the fields of "LK VG ex ver 7 pid 1234 (lvremove)". A free lock has no process.
func parseMetadataLock(vg string, fields []string) (lock MetadataLock, held bool) {
	const withProcess = 8
	if len(fields) < withProcess {
		return lock, false
	}
	mode, known := lockMode(fields[2])
	pid, err := strconv.Atoi(fields[6])
	if !known || mode == model.ModeOff || err != nil || pid == 0 {
		return lock, false
	}
	return MetadataLock{
		VG: vg, Global: fields[1] == "GL", Mode: mode, Version: fields[4], PID: pid, Program: strings.Trim(fields[7], "()"),
	}, true
}

// MetadataHolders returns the hosts that hold the lock of a VG, like Holders for a volume.
func (r *Reader) MetadataHolders(ctx context.Context, vg string) (holders []model.Holder, err error) {
	// sanlock fails where there is no lease, so the right size must come first.
	sizes, err := withDisk(ctx, r, vg, func(ctx context.Context, disk leaseDisk) ([]int64, error) {
		first, err := disk.lease(ctx, 0)(0)
		if err != nil {
			return nil, err
		}
		return possibleSizes(first), nil
	})
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	if err != nil { // sanlock's tool can report why
		sizes = leaseSizes()
	}
	for _, size := range sizes {
		holders, err = r.Holders(ctx, vg, metadataPosition*size, metadataResource)
		if err == nil || isProgramFailure(err) {
			break
		}
	}
	return holders, err
}

// isProgramFailure tells a lease that cannot be read at all from one that is not at the expected offset.
func isProgramFailure(err error) bool {
	var exit *run.ExitError
	var late *run.TimeoutError
	return errors.As(err, &exit) || errors.As(err, &late)
}

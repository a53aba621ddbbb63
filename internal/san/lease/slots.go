package lease

import (
	"context"
	"fmt"
	"strings"
)

// Slot is the on-disk record of a host ID that has been used in a lockspace.
type Slot struct {
	ID        int
	Name      string
	Timestamp int64 // of the last renewal; 0 after the host has left the lockspace
}

// Slots reads the host table of a VG from a byte offset on a physical volume. It needs no lock daemon and no active
// lease volume. An empty table is an error, because sanlock prints the same for a device that it cannot read.
func (r *Reader) Slots(ctx context.Context, vg, device string, offset int64) ([]Slot, error) {
	out, err := r.sanlock(ctx, "direct", "dump", fmt.Sprintf("%s:%d:%d", strings.ReplaceAll(device, ":", `\:`), offset, leaseSize))
	if err != nil {
		return nil, err
	}
	rows, err := parseDump(out, lockspacePrefix+vg)
	if err != nil {
		return nil, err
	}
	var slots []Slot
	for _, row := range rows {
		if row.delta {
			slots = append(slots, Slot{row.owner, row.resource, row.timestamp})
		}
	}
	if len(slots) == 0 {
		return nil, fmt.Errorf("sanlock found no host records on %s", device)
	}
	return slots, nil
}

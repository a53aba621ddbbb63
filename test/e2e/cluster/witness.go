package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
)

// leaseOwnerOffset is that of owner_id in sanlock's leader_record.
const leaseOwnerOffset = 32

// Witness reads a volume and its lease from the LUN on this machine, so that no fault of a host hides anything from it.
type Witness struct {
	disk, leases io.ReaderAt
	leaseOffset  int64
}

// Sight is the state of a volume whose guest has the boot sector.
type Sight struct {
	Owner   int    // host ID of the present or last owner of the lease
	Counter uint32 // the newest one
	Began   uint32 // the counter at the start of the guest that has written it, which tells two guests apart
}

// NewWitness locates a volume of VG. It needs the real LVM.
func (c *Cluster) NewWitness(ctx context.Context, via *Host, v Volume) (*Witness, error) {
	out, err := via.Must(ctx, listSegments)
	if err != nil {
		return nil, err
	}
	volumes := parseSegments(strings.ReplaceAll(out, "[lvmlock]", "leases"), c.opts.Dir) // it omits that name
	w := &Witness{disk: volumes[v.Full()], leases: volumes[VG+"/leases"], leaseOffset: v.Offset}
	if w.disk == nil || w.leases == nil {
		return nil, fmt.Errorf("cannot locate %s and its lease in %s", v.Full(), out)
	}
	return w, nil
}

// Look reads the lease first, so a write that it reports with a new owner may be as late as that.
func (w *Witness) Look() (Sight, error) {
	var owner, sector [16]byte
	if _, err := w.leases.ReadAt(owner[:], w.leaseOffset+leaseOwnerOffset); err != nil {
		return Sight{}, err
	}
	if _, err := w.disk.ReadAt(sector[:], counterOffset); err != nil {
		return Sight{}, err
	}
	return Sight{
		Owner:   int(binary.LittleEndian.Uint64(owner[:])),
		Counter: binary.LittleEndian.Uint32(sector[8:]),
		Began:   binary.LittleEndian.Uint32(sector[12:]),
	}, nil
}

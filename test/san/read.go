package san

import (
	"context"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
)

// Parts of the storage that a direct read asks for. A Fault selects one with Match.
const (
	PartHeader = "header" // the label and the header of the metadata area
	PartText   = "text"
	PartLease  = "lease" // the lock of the VG
)

// Read describes a direct read.
type Read struct {
	VG   string // empty for a LUN that is in none
	Part string
	lun  int // 1 or 2; 0 for the lease volume and the spare LUN
}

func (r Read) argv() []string { return []string{ToolRead, r.VG, r.Part} }

// locate finds what a host reads at a place of a device.
func (st *state) locate(hs *hostState, device string, offset int64) (r Read, exists bool) {
	r.Part = PartHeader
	if offset >= areaStart+sectorSize {
		r.Part = PartText
	}
	name := filepath.Base(device)
	for _, vg := range st.VGs {
		r.VG = vg.Name
		if name == dmName(vg.Name, lockLVName) {
			r.Part = PartLease
			return r, hs.Devs[name] != nil
		}
		for r.lun = 1; r.lun <= vg.pvCount(); r.lun++ {
			if name == lunName(hs, vg, r.lun) {
				return r, hs.seesLUN(vg, r.lun)
			}
		}
		r.lun = 0
	}
	r.VG = ""
	return r, name == st.spareName(hs)
}

// Describe returns what ReadAt would read.
func (h *Host) Describe(device string, offset int64) (r Read) {
	_ = h.san.view(func(st *state) error { // ReadAt reports an unreadable state
		r, _ = st.locate(st.Hosts[h.name], device, offset)
		return nil
	})
	return r
}

// ReadAt is a vgread.ReadAt. It returns what the files of the host's LUNs and lease volumes contain, also if the SAN is alone and
// does not write them. The faults of ToolRead and ToolListing apply.
func (h *Host) ReadAt(ctx context.Context, device string, offset, length int64) ([]byte, error) {
	c := &call{san: h.san, host: h, ctx: ctx}
	if err := c.beginRead(device, offset); err != nil {
		return nil, &fs.PathError{Op: "read", Path: device, Err: err}
	}
	hang := c.fault(FaultHang, "")
	if hang != nil {
		hang.Stuck = false // the caller of a read does not wait for it to end
	}
	if hang != nil && !hang.After && !c.hang(hang) {
		return nil, ctx.Err()
	}
	var data []byte
	err := c.view(func(st *state, hs *hostState) error {
		pieces, err := c.content(st, hs, device, offset, length)
		data = readPieces(pieces, offset, length)
		return err
	})
	if hang != nil && hang.After && !c.hang(hang) {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, &fs.PathError{Op: "read", Path: device, Err: err}
	}
	return data, nil
}

// beginRead checks that the host is up, and collects the faults of a read.
func (c *call) beginRead(device string, offset int64) error {
	var read Read
	isCounted := false
	err := c.san.view(func(st *state) error {
		hs := st.Hosts[c.host.name]
		if hs.Down {
			return errHostDown
		}
		c.boots = hs.Boots
		read, _ = st.locate(hs, device, offset)
		for _, f := range st.Faults {
			isCounted = isCounted || f.matches(hs.Name, read.argv())
			if f.breaksLUN(hs.Name, read) {
				c.faults = append(c.faults, *f)
			}
		}
		return nil
	})
	if err != nil || !isCounted {
		return err
	}
	counted, err := c.san.hits(c.host.name, read.argv())
	c.faults = append(c.faults, counted...)
	return err
}

// content returns the content of a device, as the faults of the call change it.
func (c *call) content(st *state, hs *hostState, device string, offset, length int64) ([]piece, error) {
	read, exists := st.locate(hs, device, offset)
	vg := st.VGs[read.VG]
	switch {
	case !exists:
		return nil, syscall.ENOENT
	case c.fault(FaultExit, "") != nil:
		return nil, syscall.EIO
	case vg == nil:
		return nil, nil
	case read.Part == PartLease:
		return c.leaseContent(st, hs, vg, offset+length)
	}
	area := *c.san.area(vg)
	if read.lun == 2 && c.fault(FaultStaleArea, "") != nil {
		area.sequence += 3 // the place of the previous version
		area.checksum++
	}
	pieces := area.pieces(vg.pvUUID(read.lun))
	if c.fault(FaultTorn, "") != nil {
		pieces = append(pieces, tear(pieces[0]), tear(pieces[len(pieces)-1]))
	}
	return pieces, nil
}

// tear returns a piece that overwrites the start of another.
func tear(p piece) piece { return piece{p.offset, slices.Repeat([]byte{^p.data[0]}, 4)} }

func (c *call) leaseContent(st *state, hs *hostState, vg *vgState, end int64) ([]piece, error) {
	if hs.Devs[dmName(vg.Name, lockLVName)].Error {
		return nil, syscall.EIO
	}
	if end > lockLVSize {
		return nil, io.EOF
	}
	writer := st.Hosts[vg.Writer]
	if c.fault(FaultVGLocked, "") != nil {
		writer = hs
	}
	return st.vgLease(vg, writer), nil
}

package imagefile

import (
	"bytes"
	"context"
	"encoding/binary"
	"regexp"
	"strconv"
	"strings"

	"virtlvm/internal/base/limit"
	"virtlvm/internal/disk/hostfile"
)

const (
	vmdkMagic = "KDMV"
	// maxExtents suffices for 8 TiB in files of 2 GiB.
	maxExtents = 4096
)

// sparseHeader starts a sparse extent. Sizes and offsets are in sectors.
type sparseHeader struct {
	_                                           [12]byte
	Capacity, Grain, Descriptor, DescriptorSize int64
	_                                           [20]byte
	FirstGrain                                  int64
	_                                           [5]byte
	Compression                                 uint16
}

func parseSparse(start []byte) (h sparseHeader, ok bool) {
	_, err := binary.Decode(start, binary.LittleEndian, &h)
	return h, err == nil && bytes.HasPrefix(start, []byte(vmdkMagic))
}

var (
	extentLine = regexp.MustCompile(`(?m)^\s*(RW|RDONLY|NOACCESS)\s.*`)
	// QEMU silently skips other extents, which shifts the data after them.
	usableExtent = regexp.MustCompile(`^RW\s+(\d{1,15})\s+(FLAT|VMFS|SPARSE|VMFSSPARSE|SESPARSE)\s+"([^"]+)"\s*(\d{0,15})$`)
	parentName   = regexp.MustCompile(`parentFileNameHint\s*=\s*"([^"]+)"`)
	parentID     = regexp.MustCompile(`parentCID\s*=\s*(\w+)`)
	sectorSize   = regexp.MustCompile(`(?mi)^\s*ddb\.(logical|physical)SectorSize\s*=\s*"?(\d{1,7})`)
	keySafe      = regexp.MustCompile(`(?mi)^\s*encryption\.keySafe\s*=`)
)

func (d *Description) parseVMDK(start []byte, open Opener) error {
	h, sparse := parseSparse(start)
	if sparse {
		// With a capacity of 0, QEMU would open the extents that the embedded descriptor names.
		if h.Capacity == 0 || h.Descriptor != 1 {
			return invalid(d.File, "is not a self-contained VMDK image; specify its descriptor file")
		}
		start = start[min(sector, len(start)):]
	}
	descriptor, _, _ := strings.Cut(string(start), "\x00")
	if keySafe.MatchString(descriptor) { // QEMU would copy the ciphertext
		return invalid(d.File, "is encrypted; decrypt the guest in VMware first")
	}
	if m := parentName.FindStringSubmatch(descriptor); m != nil {
		d.Header.Backing, d.Header.BackingFormat = m[1], VMDK
	} else if m := parentID.FindStringSubmatch(descriptor); m != nil && !strings.EqualFold(m[1], "ffffffff") {
		return invalid(d.File, "depends on a parent image that it does not name; consolidate its snapshots first")
	}
	sizes := map[string]*int{"logical": &d.LogicalSector, "physical": &d.PhysicalSector}
	for _, m := range sectorSize.FindAllStringSubmatch(descriptor, len(sizes)) {
		*sizes[strings.ToLower(m[1])], _ = strconv.Atoi(m[2]) //nolint:errcheck // the pattern admits only digits
	}
	extents := extentLine.FindAllString(descriptor, maxExtents+1)
	if err := limit.Check(len(extents), maxExtents, "extents"); err != nil {
		return invalid(d.File, "%v; convert it to a single file first", err)
	}
	switch {
	case len(extents) == 0 || sparse && len(extents) > 1:
		return invalid(d.File, "is truncated, or only one extent of a VMDK image; check the file, or specify the descriptor file")
	case sparse:
		return nil
	case d.File.IsMember():
		return invalid(d.File, "keeps its data in other files, which cannot be read from an archive; unpack the archive with 'tar -xf'")
	}
	d.File.ByName = true // QEMU finds the extents relative to it
	for _, line := range extents {
		if err := d.addExtent(strings.TrimSpace(line), open); err != nil {
			return err
		}
	}
	return nil
}

func (d *Description) addExtent(line string, open Opener) error {
	m := usableExtent.FindStringSubmatch(line)
	if m == nil {
		return invalid(d.File, "has the unsupported extent %.200q; convert it to a single file first", line)
	}
	f, err := open("extent", m[3])
	if err != nil {
		return err
	}
	f.ByName = true
	d.Data = append(d.Data, f)
	d.Flat = false
	if m[2] != "FLAT" && m[2] != "VMFS" {
		return nil
	}
	length, _ := strconv.ParseInt(m[1], 10, 64) //nolint:errcheck // the pattern admits only digits
	offset, _ := strconv.ParseInt(m[4], 10, 64) //nolint:errcheck // the pattern admits only digits
	d.Flat = len(d.Data) == 1 && offset == 0 && length*sector == f.Size
	return reaches(f, (offset+length)*sector)
}

// checkExtents finds a sparse extent that ends within a grain, which qemu-img check overlooks.
func (i Image) checkExtents(ctx context.Context, fs *hostfile.FS) error {
	for _, f := range i.Data {
		start, err := fs.Read(ctx, f, 0, sector)
		if err != nil {
			return err
		}
		if h, ok := parseSparse(start); ok && h.Compression == 0 && h.Grain > 0 && h.Capacity%h.Grain == 0 && (f.Size/sector-h.FirstGrain)%h.Grain != 0 {
			return damaged(f, "its last grain is incomplete")
		}
	}
	return nil
}

package cluster

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// listSegments prints what parseSegments reads.
const listSegments = "pvs --segments --noheadings --units b --nosuffix " +
	"-o vg_name,vg_extent_size,pe_start,pvseg_start,pvseg_size,seg_start_pe,lv_name"

// segment is a range of a volume, in bytes, and its place on the LUN.
type segment struct{ start, size, onLUN int64 }

// lunVolume reads a linear volume from the file behind its LUN.
type lunVolume struct {
	file     string
	segments []segment
}

// ReadAt reads within one segment.
func (v *lunVolume) ReadAt(p []byte, offset int64) (int, error) {
	for _, s := range v.segments {
		if offset < s.start || offset+int64(len(p)) > s.start+s.size {
			continue
		}
		f, err := os.Open(v.file)
		if err != nil {
			return 0, err
		}
		defer func() { _ = f.Close() }()
		return f.ReadAt(p, s.onLUN+offset-s.start)
	}
	return 0, io.EOF
}

// Contents returns a reader for each volume of VG and Second, by "vg/lv". They read the LUNs on this machine, so they
// need no lock and cost the hosts nothing.
func (c *Cluster) Contents(ctx context.Context, via *Host) (map[string]io.ReaderAt, error) {
	if c.Profile.Container {
		return c.fakeContents()
	}
	out, err := via.Must(ctx, listSegments)
	if err != nil {
		return nil, err
	}
	return parseSegments(out, c.opts.Dir), nil
}

func parseSegments(out, dir string) map[string]io.ReaderAt {
	files := map[string]string{VG: lunFiles()[0], Second: lunFiles()[1]}
	all := map[string]io.ReaderAt{}
	for line := range strings.Lines(out) {
		var vg, lv string
		var extent, first, onPV, size, inLV int64
		_, err := fmt.Sscan(line, &vg, &extent, &first, &onPV, &size, &inLV, &lv)
		if err != nil || files[vg] == "" || strings.Trim(lv, "[]") == "lvmlock" { // free space has no name
			continue
		}
		v, found := all[vg+"/"+lv].(*lunVolume)
		if !found {
			v = &lunVolume{file: filepath.Join(dir, files[vg])}
			all[vg+"/"+lv] = v
		}
		v.segments = append(v.segments, segment{inLV * extent, size * extent, first + onPV*extent})
	}
	return all
}

package san

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// publish brings the files of all LUNs and VG locks up to date, for daemons in other processes. It compares them with the state, and
// so also completes the work of a program that was killed here.
func (s *SAN) publish(st *state) error {
	current := map[string]bool{}
	for _, hs := range st.Hosts {
		for name, pieces := range s.lunsOf(st, hs) {
			current[name] = true
			if err := writePieces(filepath.Join(s.dir, "luns", name), pieces); err != nil {
				return fmt.Errorf("cannot write the LUN %s: %w", name, err)
			}
		}
	}
	for _, vg := range st.VGs {
		if !vg.leased() {
			continue
		}
		if err := writePieces(s.dataPath(vg, vg.LockLV), st.vgLease(vg, st.Hosts[vg.Writer])); err != nil {
			return fmt.Errorf("cannot write the lock of %s: %w", vg.Name, err)
		}
	}
	return s.removeLUNsExcept(current)
}

// lunsOf returns the content of the LUNs that a host sees, by name. A file can neither hang nor fail once, so each fault of a read
// tears the header for as long as it is armed.
func (s *SAN) lunsOf(st *state, hs *hostState) map[string][]piece {
	luns := map[string][]piece{st.spareName(hs): nil}
	for _, vg := range st.VGs {
		read := Read{VG: vg.Name, Part: PartHeader}
		isFaulty := slices.ContainsFunc(st.Faults, func(f *Fault) bool {
			return f.matches(hs.Name, read.argv()) || f.breaksLUN(hs.Name, read)
		})
		for number := 1; number <= vg.pvCount() && hs.seesLUN(vg, number); number++ {
			area := s.area(vg)
			pieces := area.pieces(vg.pvUUID(number))
			if isFaulty {
				pieces[len(pieces)-1].data[0]++
			}
			end := piece{areaStart + area.size, make([]byte, areaStart)} // a direct read of the ring's end must not be short
			luns[lunName(hs, vg, number)] = append([]piece{end}, pieces...)
		}
	}
	return luns
}

// writePieces writes the pieces that differ from a file, which has at least the size of a header read.
func writePieces(path string, pieces []piece) (err error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if len(pieces) == 0 {
		return f.Truncate(2 * areaStart)
	}
	for _, p := range pieces {
		found := make([]byte, len(p.data))
		if n, _ := f.ReadAt(found, p.offset); bytes.Equal(found[:n], p.data) { // a piece that cannot be read is written
			continue
		}
		if _, err := f.WriteAt(p.data, p.offset); err != nil {
			return err
		}
	}
	return nil
}

func (s *SAN) removeLUNsExcept(current map[string]bool) error {
	entries, err := os.ReadDir(filepath.Join(s.dir, "luns"))
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if entry.IsDir() || current[entry.Name()] {
			continue
		}
		if err := os.Remove(filepath.Join(s.dir, "luns", entry.Name())); err != nil {
			return err
		}
	}
	return nil
}

package san

import (
	"errors"
	"fmt"
)

// ResizeVG changes the size of a VG by the whole extents in a number of bytes.
func (s *SAN) ResizeVG(name string, by int64) error {
	return s.update(func(st *state) error {
		st.VGs[name].Size += by / extentSize * extentSize
		st.VGs[name].commit()
		return nil
	})
}

// RemoveVG is vgremove(8) without --yes.
func (h *Host) RemoveVG(name string) error {
	return h.san.update(func(st *state) error {
		for _, other := range st.Hosts {
			if other.Name != h.Name() && !other.Down && other.Spaces[name] != nil {
				return fmt.Errorf("lockspace for %q not stopped on other hosts", name)
			}
		}
		vg := st.VGs[name]
		if vg == nil || len(vg.LVs) > 0 {
			return errors.New("volume group not removed")
		}
		defer delete(st.VGs, name)
		return h.san.stopLockspace(st.Hosts[h.Name()], vg)
	})
}

package san

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// Lock types of a VG.
const (
	LockSanlock = "sanlock"
	LockNone    = "none" // no lvmlockd, so -aey excludes no other host
	LockDLM     = "dlm"  // reported; its lockspace cannot be started here
)

// VGSpec describes a new volume group.
type VGSpec struct {
	Name     string
	LockType string // "" means LockSanlock
	Size     int64  // bytes, rounded up to extents; 0 means 64 GiB
}

// LVSpec describes a new logical volume, as lvcreate -an creates it.
type LVSpec struct {
	Name        string
	Size        int64  // bytes, rounded up to extents of 4 MiB; 0 means 32 MiB
	Type        string // linear (default), striped, thin-pool, thin, snapshot, raid1, mirror, cache, writecache
	Origin      string // of a snapshot
	Pool        string // of a thin volume
	Tags        []string
	Host        string // lv_host; "" means the first host
	Moving      bool   // pvmove has not ended
	OnSecondLUN bool   // see PlaceOnSecondLUN
}

// Volume is the metadata of a logical volume.
type Volume struct {
	VG, Name       string
	VGUUID, LVUUID string
	DMName, DMUUID string
	Size           int64 // bytes
	LeaseOffset    int64 // 0 if it has no lease of its own
	Data           string
}

// AddVG creates a volume group, and starts its lockspace on every host that is up.
func (s *SAN) AddVG(spec VGSpec) error {
	err := s.update(func(st *state) error {
		if spec.Name == "" || filepath.Base(spec.Name) != spec.Name {
			return errors.New("not a plain name")
		}
		if st.VGs[spec.Name] != nil {
			return errors.New("it is there already")
		}
		vg := &vgState{
			Name: spec.Name, UUID: newUUID(), LockType: spec.LockType, Size: roundUp(spec.Size), Sequence: 1, LUN: st.LUNs + 1,
			Leases: map[int64]*lease{}, Deltas: map[int]*deltaSlot{},
		}
		switch vg.LockType {
		case "":
			vg.LockType = LockSanlock
		case LockSanlock, LockNone, LockDLM:
		default:
			return fmt.Errorf("no lock type %q", vg.LockType)
		}
		if vg.Size == 0 {
			vg.Size = 64 << 30
		}
		if err := os.MkdirAll(filepath.Join(s.dir, "luns", vg.Name), 0o755); err != nil {
			return err
		}
		if vg.leased() {
			creator := ""
			if hs := st.hostsByID(); len(hs) > 0 {
				creator = hs[0].Name
			}
			vg.LockLV = &lvState{
				Name: lockLVName, UUID: newUUID(), Seg: "linear", Size: lockLVSize, Used: lockLVSize,
				Host: creator, Attr: "--",
			}
			if err := s.makeData(vg, vg.LockLV); err != nil {
				return err
			}
		}
		st.VGs[vg.Name] = vg
		st.LUNs++
		for _, h := range st.hostsByID() {
			if h.Down {
				continue
			}
			if err := s.startLockspace(h, vg, s.now(st).Add(-longAgo)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("cannot add volume group %q: %w", spec.Name, err)
	}
	return nil
}

// RemoveVG discards a volume group with its data, as wiping its LUN does. No host may have its lockspace started.
func (s *SAN) RemoveVG(name string) error {
	return s.update(func(st *state) error {
		if st.VGs[name] == nil {
			return nil
		}
		for _, h := range st.Hosts {
			if h.Spaces[name] != nil {
				return fmt.Errorf("cannot remove volume group %s: its lockspace is started on %s", name, h.Name)
			}
		}
		delete(st.VGs, name)
		return os.RemoveAll(filepath.Join(s.dir, "luns", name))
	})
}

// AddLV creates a logical volume that is inactive on all hosts.
func (s *SAN) AddLV(vg string, spec LVSpec) (Volume, error) {
	var v Volume
	err := s.update(func(st *state) error {
		g := st.VGs[vg]
		if g == nil {
			return errors.New("no such volume group")
		}
		if spec.Host == "" {
			if hs := st.hostsByID(); len(hs) > 0 {
				spec.Host = hs[0].Name
			}
		}
		lv, err := s.makeLV(g, spec)
		if err == nil {
			v = s.volume(g, lv)
		}
		return err
	})
	if err != nil {
		return Volume{}, fmt.Errorf("cannot add logical volume %s/%s: %w", vg, spec.Name, err)
	}
	return v, nil
}

// Rename is `lvrename` on a host, where the volume may be active and open.
func (s *SAN) Rename(host, vg, from, to string) error {
	return s.update(func(st *state) error {
		g, h := st.VGs[vg], st.Hosts[host]
		if g == nil || g.find(from) == nil || g.find(to) != nil {
			return fmt.Errorf("cannot rename %s/%s to %s", vg, from, to)
		}
		lv := g.find(from)
		g.commit()
		opened := s.openDir(host, dmName(vg, from))
		if h.Devs[dmName(vg, from)] == nil {
			lv.Name = to
			return nil
		}
		if err := s.unlink(h, dmName(vg, from)); err != nil {
			return err
		}
		lv.Name = to
		if err := s.activate(h, g, lv); err != nil {
			return err
		}
		return os.Rename(opened, s.openDir(host, dmName(vg, to)))
	})
}

// Volume returns a logical volume by name.
func (s *SAN) Volume(vg, lv string) (Volume, error) {
	var v Volume
	err := s.view(func(st *state) error {
		g := st.VGs[vg]
		if g == nil || g.find(lv) == nil {
			return fmt.Errorf("no volume %s/%s", vg, lv)
		}
		v = s.volume(g, g.find(lv))
		return nil
	})
	return v, err
}

// Volumes returns the logical volumes of all volume groups, in no particular order.
func (s *SAN) Volumes() (all []Volume, err error) {
	err = s.view(func(st *state) error {
		for _, vg := range st.VGs {
			for _, lv := range vg.LVs {
				all = append(all, s.volume(vg, lv))
			}
		}
		return nil
	})
	return all, err
}

func (s *SAN) volume(vg *vgState, lv *lvState) Volume {
	return Volume{
		VG: vg.Name, Name: lv.Name, VGUUID: vg.UUID, LVUUID: lv.UUID, DMName: dmName(vg.Name, lv.Name),
		DMUUID: dmUUID(vg, lv), Size: lv.Size, LeaseOffset: lv.Offset, Data: s.dataPath(vg, lv),
	}
}

package san

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// LUNState is how one host sees the second LUN of a VG. The first, which has the leases, is subject to Host.LoseLockspace.
type LUNState string

// States of a LUN.
const (
	LUNWorks  LUNState = ""
	LUNAbsent LUNState = "absent" // LVM does not find it, but active volumes keep working
	LUNFails  LUNState = "fails"  // active volumes on it fail too
)

// secondPV is the PV on the second LUN of a VG. It adds no space.
type secondPV struct {
	UUID    string
	Flagged bool // the metadata has the flag MISSING
}

// SecondLUN is the name of that LUN in LVM's messages and arguments.
const SecondLUN = "/dev/mapper/lun2"

// PlaceOnSecondLUN gives a VG a second LUN if it has none, and moves volumes there.
func (s *SAN) PlaceOnSecondLUN(vgName string, lvs ...string) error {
	return s.update(func(st *state) error {
		vg := st.VGs[vgName]
		if vg == nil {
			return fmt.Errorf("no volume group %s", vgName)
		}
		if vg.Second.UUID == "" {
			vg.Second.UUID = newUUID()
		}
		for _, name := range lvs {
			lv := vg.find(name)
			if lv == nil {
				return fmt.Errorf("no volume %s/%s", vgName, name)
			}
			lv.OnSecondLUN = true
		}
		vg.commit()
		return nil
	})
}

// SetLUN changes how the host sees the second LUN of a VG. The state outlasts a reboot.
func (h *Host) SetLUN(vgName string, to LUNState) error {
	return h.change("switch a LUN of "+vgName, func(st *state, hs *hostState) error {
		vg := st.VGs[vgName]
		if vg == nil || vg.Second.UUID == "" {
			return errors.New("it has no second LUN")
		}
		if hs.LUNs == nil {
			hs.LUNs = map[string]LUNState{}
		}
		failed := hs.LUNs[vgName] == LUNFails
		hs.LUNs[vgName] = to
		if err := h.san.showLUNs(hs, vg); err != nil {
			return err
		}
		if failed == (to == LUNFails) {
			return nil
		}
		return h.san.switchVolumes(hs, vg, to == LUNFails)
	})
}

// switchVolumes lets the active volumes on the second LUN fail, or work again.
func (s *SAN) switchVolumes(hs *hostState, vg *vgState, fail bool) error {
	for _, lv := range vg.LVs {
		d := hs.Devs[dmName(vg.Name, lv.Name)]
		if d == nil || !lv.OnSecondLUN {
			continue
		}
		target := dataLink(vg, lv)
		if fail {
			target = "error-target"
		}
		d.Error = fail
		if err := s.relink(hs, d, target); err != nil {
			return err
		}
	}
	return nil
}

// lunName names the file in luns that stands for the first or second LUN of a VG on one host. It exists while the host sees the LUN.
func lunName(hs *hostState, vg *vgState, number int) string {
	return hs.Name + ".lun" + strconv.Itoa(vg.LUN) + word(number == 2, "b")
}

// spareName names the blank LUN on which the next VG is created. As on real hosts, only its label shows that this has happened.
func (st *state) spareName(hs *hostState) string { return lunName(hs, &vgState{LUN: st.LUNs + 1}, 1) }

// lunDevice is LVM's name for a file in luns.
func lunDevice(name string) string { return "/dev/../../../luns/" + name }

// dataDevice is LVM's name for the data file of an LV.
func dataDevice(vg *vgState, lv *lvState) string { return lunDevice(vg.Name + "/" + lv.UUID) }

// showLUNs lets a host probe the LUNs of a VG. The files of a SAN that is alone are blank.
func (s *SAN) showLUNs(hs *hostState, vg *vgState) error {
	if !s.alone {
		return nil
	}
	for number := 1; number <= vg.pvCount(); number++ {
		path := filepath.Join(s.dir, "luns", lunName(hs, vg, number))
		if !hs.seesLUN(vg, number) {
			return os.RemoveAll(path)
		}
		if err := writePieces(path, nil); err != nil {
			return err
		}
	}
	return nil
}

func (vg *vgState) pvCount() int {
	if vg.Second.UUID == "" {
		return 1
	}
	return 2
}

func (h *hostState) missesLUN(vg *vgState) bool { return h.LUNs[vg.Name] != LUNWorks }

func (h *hostState) seesLUN(vg *vgState, number int) bool {
	return !slices.Contains(h.Unseen, vg.Name) && (number == 1 || !h.missesLUN(vg))
}

// SeeVG lets the host find the LUNs of a VG, or none of them. Active volumes keep working, and the state outlasts a reboot.
func (h *Host) SeeVG(vgName string, sees bool) error {
	return h.change("switch the LUNs of "+vgName, func(_ *state, hs *hostState) error {
		hs.Unseen = slices.DeleteFunc(hs.Unseen, func(name string) bool { return name == vgName })
		if !sees {
			hs.Unseen = append(hs.Unseen, vgName)
		}
		return nil
	})
}

// seenVG returns a VG, or nil if a host does not find it.
func (st *state) seenVG(hs *hostState, name string) *vgState {
	if slices.Contains(hs.Unseen, name) {
		return nil
	}
	return st.VGs[name]
}

// seenVGs returns the VGs that a host finds, by name.
func (st *state) seenVGs(hs *hostState) []*vgState {
	return slices.DeleteFunc(st.vgsByName(), func(vg *vgState) bool { return !hs.seesLUN(vg, 1) })
}

// frozen reports whether the flag MISSING is in effect. LVM ignores it on an unused PV.
func (vg *vgState) frozen() bool {
	return vg.Second.Flagged && slices.ContainsFunc(vg.LVs, func(lv *lvState) bool { return lv.OnSecondLUN })
}

// missingPVs is vg_missing_pv_count.
func (h *hostState) missingPVs(vg *vgState) int {
	if h.missesLUN(vg) || vg.frozen() {
		return 1
	}
	return 0
}

// noteMissingPV does to the flag what every write of the metadata does.
func (vg *vgState) noteMissingPV(hs *hostState) { vg.Second.Flagged = hs.missingPVs(vg) > 0 }

// Frozen reports whether a host has written the metadata of a VG while it missed a LUN that is in use.
func (s *SAN) Frozen(vgName string) (frozen bool, err error) {
	err = s.view(func(st *state) error {
		frozen = st.VGs[vgName] != nil && st.VGs[vgName].frozen()
		return nil
	})
	return frozen, err
}

// warnOfMissingPV prints the warnings of every command that reads the VG.
func (c *call) warnOfMissingPV(hs *hostState, vg *vgState) {
	switch {
	case hs.missesLUN(vg):
		c.warn("WARNING: Couldn't find device with uuid %s.", vg.Second.UUID)
		c.warn("WARNING: VG %s is missing PV %s (last written to %s).", vg.Name, vg.Second.UUID, SecondLUN)
	case vg.frozen():
		c.warn("WARNING: VG %s was previously updated while PV %s was missing.", vg.Name, SecondLUN)
		c.warn("WARNING: VG %s was missing PV %s %s.", vg.Name, SecondLUN, vg.Second.UUID)
	}
}

// refusesMissingPV fails the commands that LVM does not permit while a PV is missing.
func (c *call) refusesMissingPV(hs *hostState, vg *vgState) bool {
	tolerant := []string{"lvchange", "vgchange", "lvremove", "vgextend"}
	if hs.missingPVs(vg) == 0 || slices.Contains(tolerant, c.tool) {
		return false
	}
	c.fail("Cannot change VG %s while PVs are missing.", vg.Name)
	c.fail("See vgreduce --removemissing and vgextend --restoremissing.")
	c.fail("Cannot process volume group %s", vg.Name)
	return true
}

// memberRows returns the rows of a report with the field pv_uuid.
func (c *call) memberRows(vgRow row) ([]row, error) {
	var rows []row
	for number := 1; number <= vgRow.vg.pvCount(); number++ {
		vgRow.lun = number
		rows = append(rows, vgRow)
	}
	return rows, c.san.showLUNs(vgRow.host, vgRow.vg)
}

func (vg *vgState) pvUUID(number int) string {
	if number == 2 {
		return vg.Second.UUID
	}
	return vg.UUID
}

func (r row) pvAttr() string {
	if r.lun == 2 && r.host.missingPVs(r.vg) > 0 {
		return "a-m"
	}
	return "a--"
}

// pv names the device of a LUN in a row of memberRows. Elsewhere, the data file of each LV is a PV of its own.
func (r row) pv() string {
	onSecondLUN := r.lun == 2 || (r.lv != nil && r.lv.OnSecondLUN)
	switch {
	case onSecondLUN && r.host.missesLUN(r.vg):
		return "[unknown]"
	case r.lun > 0:
		return lunDevice(lunName(r.host, r.vg, r.lun))
	}
	return dataDevice(r.vg, r.lv)
}

// vgextend is vgextend(8) with --restoremissing.
func (c *call) vgextend() int {
	o, ok := c.parse("restoremissing")
	if !ok {
		return exitUsage
	}
	if !o.has("restoremissing") || len(o.rest) != 2 {
		return c.noCommand()
	}
	name, device := o.rest[0], o.rest[1]
	c.awaitVGLock(name, vgWrite)
	return c.onVG(name, func(_ *state, hs *hostState, vg *vgState) int {
		if ok, _ := c.vgLock(hs, vg, vgWrite); !ok {
			return exitFailed
		}
		isSecond := device == SecondLUN || filepath.Base(device) == lunName(hs, vg, 2)
		if !isSecond || hs.missesLUN(vg) || !vg.Second.Flagged {
			c.fail("No PV has been restored.")
			return exitFailed
		}
		vg.Second.Flagged = false
		vg.commit()
		c.say("Volume group %q successfully extended", name)
		return exitOK
	})
}

package san

import (
	"strconv"
	"strings"
)

// Env returns the environment in which the programs of sanfake run as this host.
func (h *Host) Env() []string {
	return []string{"SAN_DIR=" + h.san.dir, "SAN_HOST=" + h.name}
}

// Active reports whether the volume's device exists.
func (h *Host) Active(vg, lv string) bool {
	found := false
	_ = h.san.view(func(st *state) error {
		if hs := st.Hosts[h.name]; hs != nil {
			found = hs.Devs[dmName(vg, lv)] != nil
		}
		return nil
	})
	return found
}

// Device is a device-mapper device as /sys/block shows it.
type Device struct{ Name, UUID, Kernel string }

// Devices lists the host's devices, as the files in SysDir show them.
func (h *Host) Devices() (all []Device, err error) {
	err = h.san.view(func(st *state) error {
		if hs := st.Hosts[h.name]; hs != nil {
			all = make([]Device, 0, len(hs.Devs))
			for name, d := range hs.Devs {
				all = append(all, Device{Name: name, UUID: d.UUID, Kernel: "dm-" + strconv.Itoa(d.Minor)})
			}
		}
		return nil
	})
	return all, err
}

// LockMode returns the lock of lvmlockd on a volume: "ex", "sh" or "un". A lock of an earlier lvmlockd is "orphan ex"
// or "orphan sh".
func (h *Host) LockMode(vg, lv string) string {
	mode := "un"
	_ = h.san.view(func(st *state) error {
		g, hs := st.VGs[vg], st.Hosts[h.name]
		if g == nil || hs == nil || g.find(lv) == nil {
			return nil
		}
		if l := hs.lockOf(vg, g.locker(g.find(lv)).UUID); l != nil {
			mode = l.Mode
			if l.Orphan {
				mode = "orphan " + mode
			}
		}
		return nil
	})
	return mode
}

// Held is the state of one volume on a host.
type Held struct {
	Volume string // vg/lv
	Lock   string // as LockMode returns it
	Active bool   // its device exists
	Leased bool   // its VG has leases
	Open   int    // number of processes
}

// Held lists the volumes that the host has locked, active or open, sorted by name.
func (h *Host) Held() ([]Held, error) {
	table, err := h.san.Table()
	held := table[h.name]
	for i := range held {
		vg, lv, _ := strings.Cut(held[i].Volume, "/")
		held[i].Open = h.san.opens(h.name, dmName(vg, lv))
	}
	return held, err
}

// Table is a consistent snapshot of the locked or active volumes of all hosts, by host name. It does not set Open.
func (s *SAN) Table() (map[string][]Held, error) {
	table := map[string][]Held{}
	err := s.view(func(st *state) error {
		for _, vg := range st.vgsByName() {
			for _, lv := range vg.visible() {
				volume, device, lock := vg.Name+"/"+lv.Name, dmName(vg.Name, lv.Name), vg.locker(lv).UUID
				for _, hs := range st.Hosts {
					held := Held{Volume: volume, Lock: "un", Active: hs.Devs[device] != nil, Leased: vg.leased()}
					if l := hs.lockOf(vg.Name, lock); l != nil {
						held.Lock = l.Mode
						if l.Orphan {
							held.Lock = "orphan " + l.Mode
						}
					}
					if held.Lock != "un" || held.Active {
						table[hs.Name] = append(table[hs.Name], held)
					}
				}
			}
		}
		return nil
	})
	return table, err
}

package fakevirt

import (
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"
)

// identify describes a defined guest as if it were shut off.
func (h *Host) identify(name string) (Guest, error) {
	return h.once(filepath.Join(h.definitions(), name+".xml"), func() (Guest, error) {
		dom, err := h.definition(name)
		if err != nil {
			return Guest{}, err
		}
		return Guest{Name: name, UUID: dom.UUID, State: "shut off"}, nil
	})
}

func (h *Host) identifyRunning(name string) (Guest, error) {
	return h.once(filepath.Join(h.o.RunDir, name+".xml"), func() (Guest, error) {
		s, found, err := h.readStatus(name)
		if err != nil {
			return Guest{}, err
		} else if !found {
			return h.identify(name)
		}
		g := Guest{Name: name, UUID: s.Domain.UUID, State: s.State, PID: s.PID}
		if s.Domain.ID != nil {
			g.ID = *s.Domain.ID
		}
		return g, nil
	})
}

// identity is what a listing has read from one version of a file.
type identity struct {
	inode   uint64
	changed unix.Timespec
	guest   Guest
}

// once reads each version of a file only once, because libvirt has its guests in memory.
func (h *Host) once(path string, read func() (Guest, error)) (Guest, error) {
	const resolution = 50 * time.Millisecond // a newer file can change again with the same timestamp
	var now unix.Timespec                    // no simulation advances this clock
	var st unix.Stat_t
	if unix.ClockGettime(unix.CLOCK_REALTIME, &now) != nil || unix.Stat(path, &st) != nil {
		return read()
	}
	if stored, found := h.identified.Load(path); found {
		if known := stored.(identity); known.inode == st.Ino && known.changed == st.Ctim {
			return known.guest, nil
		}
	}
	g, err := read()
	if err == nil && time.Duration(now.Nano()-st.Ctim.Nano()) > resolution {
		h.identified.Store(path, identity{st.Ino, st.Ctim, g})
	}
	return g, err
}

// NameOf returns the name of the guest with a UUID, or "". Like libvirt, it does not examine the others to find a known one.
func (h *Host) NameOf(uuid string) (string, error) {
	if name, isKnown := h.names.Load(uuid); isKnown {
		if g, err := h.identifyRunning(name.(string)); err == nil && g.UUID == uuid {
			return g.Name, nil
		}
	}
	all, err := h.List()
	if err != nil {
		return "", err
	}
	name := ""
	for _, g := range slices.Backward(all) {
		h.names.Store(g.UUID, g.Name)
		if g.UUID == uuid {
			name = g.Name
		}
	}
	return name, nil
}

// rivalsOf returns the names of the definitions that may conflict with a new one. None does if it only replaces its own.
func (h *Host) rivalsOf(dom *libvirtxml.Domain) ([]string, error) {
	if present, err := h.identify(dom.Name); err == nil && dom.UUID != "" && present.UUID == dom.UUID {
		return nil, nil
	}
	return h.defined()
}

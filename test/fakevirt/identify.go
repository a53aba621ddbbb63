package fakevirt

import (
	"os"
	"path/filepath"
	"syscall"
	"time"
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

// once reads each version of a file only once if Options.Large is set.
func (h *Host) once(path string, read func() (Guest, error)) (Guest, error) {
	if !h.o.Large {
		return read()
	}
	info, err := os.Stat(path)
	if err != nil || time.Since(info.ModTime()) < 20*time.Millisecond {
		return read()
	}
	key := [2]any{info.Sys().(*syscall.Stat_t).Ino, info.ModTime().UnixNano()}
	if g, known := h.identified.Load(key); known {
		return g.(Guest), nil
	}
	g, err := read()
	if err == nil {
		h.identified.Store(key, g)
	}
	return g, err
}

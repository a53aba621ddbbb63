package setup

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/lockdriver"
	"virtlvm/internal/libvirt/running"
)

// gateState is the lock driver of a host, and what answers it.
type gateState struct {
	lockdriver.State
	service unit // virtlockd
	answers bool // the gate answers on the driver's socket
}

func (h *Host) inspectGate(ctx context.Context) (g gateState, err error) {
	if g.State, err = lockdriver.Read(os.DirFS(h.Root)); err != nil {
		return g, err
	}
	if g.Gate { // the question would otherwise start the real virtlockd
		ours, err := h.ProbeGate(ctx)
		g.answers = err == nil && ours
	}
	units, err := h.readUnits(ctx, gateService)
	g.service = units[gateService]
	return g, err
}

// gateObstacle explains why enabling the gate would harm libvirt or a guest.
func (h *Host) gateObstacle(g gateState) error {
	switch state := g.service["LoadState"]; {
	case state == "masked":
		return api.Errorf(api.KindUnsupported, "the service virtlockd, which runs the gate, is masked; run 'systemctl unmask virtlockd'")
	case state != "loaded" || !lockdriver.Installed(os.DirFS(h.Root)):
		return api.Errorf(api.KindNotFound, "libvirt's lockd driver is not installed; run '%s install %s'", h.installer(), lockdriver.Package)
	}
	if err := h.requireUnusedDriver(g); err != nil {
		return err
	}
	if g.Other() != "" {
		if err := h.requireNoLeases(); err != nil {
			return err
		}
	}
	if g.Announces() {
		return nil
	}
	return h.requireNoJobs()
}

// requireUnusedDriver refuses to take a lock manager away from running guests.
func (h *Host) requireUnusedDriver(g gateState) error {
	const remedy = "migrate or shut down the guests on this host first"
	guests, err := h.runningGuests()
	if err != nil {
		return err
	}
	if g.Other() != "" && len(guests) > 0 {
		return api.Errorf(api.KindInUse, "libvirt uses %s, which cannot be replaced while guest %s runs; %s", g.Other(), guests[0].Name, remedy)
	}
	if g.answers || !g.service.active() {
		return nil
	}
	// Guests keep their locks when libvirt restarts without the driver.
	locks, err := h.read("/proc/locks")
	if err != nil {
		return err
	}
	held := map[string]bool{} // by file and range: the kernel can list a lock twice while others change
	for line := range strings.Lines(locks) {
		// For example: 1: POSIX ADVISORY WRITE 812 00:05:433 0 0
		if f := strings.Fields(line); len(f) > 4 && f[1] == "POSIX" && f[4] == g.service["MainPID"] {
			held[strings.Join(f[5:], " ")] = true
		}
	}
	if len(held) > 1 { // one is that of its PID file
		return api.Errorf(api.KindInUse, "virtlockd holds locks, and kills their guests when it stops; %s", remedy)
	}
	return nil
}

// requireNoLeases refuses to end the enforcement of lease devices.
func (h *Host) requireNoLeases() error {
	for _, dir := range []string{h.Config.Paths.Definitions, h.Config.Paths.LibvirtRun} {
		files, err := filepath.Glob(h.path(dir + "/*.xml"))
		if err != nil {
			return err
		}
		for _, file := range files {
			xml, err := os.ReadFile(file)
			if err != nil && !os.IsNotExist(err) {
				return err
			}
			if bytes.Contains(xml, []byte("<lease>")) {
				return api.Errorf(api.KindUnsupported, "guest %s has a <lease> device, which the gate does not enforce; remove the device",
					strings.TrimSuffix(filepath.Base(file), ".xml"))
			}
		}
	}
	return nil
}

// requireNoJobs refuses to restart libvirt during a migration, save, backup or start.
func (h *Host) requireNoJobs() error {
	guests, err := h.runningGuests()
	if err != nil {
		return err
	}
	for _, g := range guests {
		if job := g.Job.Async; job != "" && job != "none" {
			return api.Errorf(api.KindInUse, "a restart of libvirt would interrupt the job '%s' of guest %s; wait for it to end", job, g.Name)
		}
	}
	return nil
}

// runningGuests returns the guests that may be running, by name.
func (h *Host) runningGuests() ([]running.Guest, error) {
	now, err := running.New(h.path(h.Config.Paths.LibvirtRun), h.path("/proc")).Observe()
	if err != nil {
		return nil, err
	}
	var guests []running.Guest
	for _, g := range now.ByUUID {
		if g.Alive != running.Gone {
			guests = append(guests, g)
		}
	}
	for _, file := range now.Unknown {
		guests = append(guests, running.Guest{Name: file.Name})
	}
	slices.SortFunc(guests, func(a, b running.Guest) int { return cmp.Compare(a.Name, b.Name) })
	return guests, nil
}

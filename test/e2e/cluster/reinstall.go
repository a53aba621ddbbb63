package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
)

// Reinstall replaces the root disk of a host that is off with the image, and boots it. The host then has its operating system, its
// watchdog and its LUNs, but no virtlvm.
func (h *Host) Reinstall(ctx context.Context) error {
	if h.attached || h.Running() {
		return fmt.Errorf("cannot reinstall %s: it must be off, and belong to this run", h.Name)
	}
	if h.profile.Container {
		if err := errors.Join(os.RemoveAll(h.machine.path("root/upper")), os.RemoveAll(h.machine.path("root/work"))); err != nil {
			return err
		}
	}
	if err := h.machine.createDisk(ctx); err != nil {
		return err
	}
	if err := h.Boot(ctx); err != nil {
		return err
	}
	if h.profile.Container {
		return nil
	}
	_, err := h.Must(ctx, "systemctl is-system-running --wait || true\n"+udevScript+"\n"+watchdogScript)
	return err
}

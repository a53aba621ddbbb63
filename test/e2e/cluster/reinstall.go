package cluster

import (
	"context"
	"fmt"
)

// Reinstall replaces the root disk of a host that is off with the image, and boots it. The host then has its operating system, its
// watchdog and its LUNs, but no virtlvm.
func (h *Host) Reinstall(ctx context.Context) error {
	if h.profile.Container || h.Running() {
		return fmt.Errorf("cannot reinstall %s: it must be a machine that is off", h.Name)
	}
	if err := h.machine.createDisk(ctx); err != nil {
		return err
	}
	if err := h.Boot(ctx); err != nil {
		return err
	}
	_, err := h.Must(ctx, "systemctl is-system-running --wait || true\n"+udevScript+"\n"+watchdogScript)
	return err
}

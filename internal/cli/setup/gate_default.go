package setup

import (
	"context"
	"errors"

	"virtlvm/internal/libvirt/lockdriver"
)

// DefaultGateFlag is the hidden option of setup with which the package scripts call EnableGateByDefault.
const DefaultGateFlag = "default-gate"

// EnableGateByDefault turns the gate on after an installation or upgrade. It does nothing, and says nothing, if the gate is on,
// the administrator has chosen otherwise, or the host has no libvirt. Like PlanGate, it refuses during a job of a guest.
func (h *Host) EnableGateByDefault(ctx context.Context) error {
	// dpkg has unpacked libvirt, but not configured it. It would ask about a configuration file that has been edited meanwhile.
	isUnconfigured := h.exists(lockdriver.QEMUConf + ".dpkg-new")
	if !h.exists(lockdriver.QEMUConf) && !isUnconfigured {
		return nil
	}
	g, err := h.inspectGate(ctx)
	if err != nil {
		return err
	}
	if h.choiceAgainstGate(g) != "" {
		return nil
	}

	p := &planner{Host: h}
	if err := p.planGateOn(g); err != nil {
		return err
	}
	if len(p.plan.Steps) == 0 {
		return nil
	}
	if isUnconfigured {
		return errors.New("libvirt's packages are not configured yet")
	}
	for _, warning := range p.plan.Warnings {
		h.Log("Warning: " + warning)
	}
	return h.Apply(ctx, p.plan)
}

package activation

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/lvm"
	"virtlvm/internal/model"
)

// Diagnoser finds the causes of failures that LVM does not explain.
type Diagnoser interface {
	Users(dmUUID string) []string
	WhySkipped(ctx context.Context, activating bool) string
	WhyReadOnly(ctx context.Context, name string, d lvm.Device) string
}

// usedBy names what holds an open volume, or says how to find out.
func (m *Manager) usedBy(v model.Volume) string {
	if users := m.LVM.Users(v.ID.DMUUID()); len(users) > 0 {
		return "in use by " + strings.Join(users, ", ")
	}
	return fmt.Sprintf("run 'lsof /dev/%s' and 'lsblk /dev/%[1]s' on %s to find what uses it", v.Name(), m.Host)
}

// explainSkipped explains an lvchange that reported success and left a volume in the wrong state.
func (m *Manager) explainSkipped(ctx context.Context, e *effect, v model.Volume, state model.Actual) error {
	activating := e.kind != "deactivate"
	if why := m.LVM.WhySkipped(ctx, activating && !state.Active); why != "" {
		return api.NewError(api.KindLocking, fmt.Sprintf("cannot %s %s on %s: %s", e.kind, v.Name(), m.Host, why))
	}
	return api.NewError(api.KindLocking, fmt.Sprintf("cannot %s %s: lvchange reported success, but its state is: %s; see 'virtlvm command %d'", e.kind, v.Name(), state, e.id))
}

// refuseReadOnly refuses active volumes that a guest must write and whose device is read-only.
// QEMU would fail on them without naming the cause.
func (m *Manager) refuseReadOnly(ctx context.Context, vols []model.Volume, now local) error {
	written := map[model.VolumeID]bool{}
	m.mu.Lock()
	for _, h := range m.holds {
		if model.IsGuest(h.Owner) && h.Phase != model.PhaseEnding && (h.Role == model.RoleWritable || h.Role == model.RoleShareable) {
			written[h.Volume] = true
		}
	}
	m.mu.Unlock()
	for _, v := range vols {
		if !written[v.ID] {
			continue
		}
		if why := m.LVM.WhyReadOnly(ctx, v.Name(), now.devices[v.ID.DMUUID()]); why != "" {
			return api.NewError(api.KindUnsupported, fmt.Sprintf("%s is not writable on %s: %s, or mark the disk <readonly/>", v.Name(), m.Host, why))
		}
	}
	return nil
}

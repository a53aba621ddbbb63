package activation

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/model"
)

// hostsWith are the other live hosts, all of those that have a VG among them: where one of these
// is not known it is an error.
func (m *Manager) hostsWith(ctx context.Context, vg string) ([]string, error) {
	byVG, _ := m.lockspaces(ctx)
	if byVG[vg] == nil { // new since the last full look, or it could not be read
		there, err := m.Leases.Hosts(ctx, vg)
		if err != nil {
			return nil, err
		}
		byVG[vg] = there
	}
	names := map[string]bool{}
	for in, hosts := range byVG {
		for _, h := range hosts {
			switch {
			case h.Self, h.State == model.HostDead, h.Name == m.Host:
			case h.Name != "":
				names[h.Name] = true
			case in == vg:
				return nil, fmt.Errorf("the name of the one with host_id %d is not known", h.ID)
			}
		}
	}
	return sortedKeys(names), nil
}

// current refuses to start a guest from a volume whose content a long-running command has
// not completed, or has moved elsewhere.
func current(v model.Volume) error {
	if key, ok := v.HasTagOf(model.TagIncomplete); ok {
		return api.NewError(api.KindHeld, fmt.Sprintf(
			"the content of %s is not complete: command %s is at it, or has failed; wait for its end, see 'virtlvm commands' (to use it all the same: lvchange --deltag %s%s %s)",
			v.Name(), key, model.TagIncomplete, key, v.Name()))
	}
	if v.HasTag(model.TagSuperseded) {
		return api.NewError(api.KindHeld, fmt.Sprintf(
			"%s is tagged %s: its content has been moved to another volume, and is old; change the disk in the guest's definition (to use it all the same: lvchange --deltag %s %s)",
			v.Name(), model.TagSuperseded, model.TagSuperseded, v.Name()))
	}
	return nil
}

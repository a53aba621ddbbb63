package cluster

import (
	"context"
	"fmt"
	"regexp"
	"strings"
)

// expectedDenial matches QEMU's optional queries of a block device's limits, which Debian's profile denies to any guest.
var expectedDenial = regexp.MustCompile(`name="/sys/devices/\S+/queue/\w+" .* denied_mask="r"`)

// CheckConfinement fails unless libvirt confines its guests with AppArmor, and nothing was denied since the last call.
func (h *Host) CheckConfinement(ctx context.Context) error {
	if h.profile.native() || h.profile.SELinux {
		return nil
	}
	out, err := h.Must(ctx, `grep -qx 'libvirtd (enforce)' /sys/kernel/security/apparmor/profiles &&
journalctl -q -o cat --cursor-file=/var/lib/e2e-denials _TRANSPORT=kernel`)
	var denied []string
	for line := range strings.Lines(out) {
		if strings.Contains(line, `apparmor="DENIED"`) && !expectedDenial.MatchString(line) {
			denied = append(denied, line)
		}
	}
	if len(denied) > 0 {
		return fmt.Errorf("unexpected AppArmor denials on %s:\n%s", h.Name, strings.Join(denied, ""))
	}
	return err
}

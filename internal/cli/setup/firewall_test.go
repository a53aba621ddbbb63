package setup_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestFirewallAdmitsOnlyTheOtherHosts(t *testing.T) {
	t.Parallel()
	for _, keep := range []bool{false, true} {
		f := joining(t)
		f.Write("/etc/ufw/ufw.conf", "ENABLED=yes\n")
		f.Addresses, f.opts.KeepFirewall = map[string]string{"kvm-a": "192.0.2.1 STREAM kvm-a\n192.0.2.1 DGRAM\n127.0.1.1 RAW\n"}, keep
		f.complete()
		rules := slices.DeleteFunc(slices.Clone(f.Changes), func(command string) bool { return !strings.HasPrefix(command, "ufw") })
		if keep {
			assert.Empty(t, rules)
		} else {
			assert.Equal(t, []string{"ufw allow from 192.0.2.1 to any port 49152:49215 proto tcp"}, rules)
		}
		assert.Empty(t, f.plan().Steps)
	}
}

func TestFirewallWarnsOfAnUnknownAddress(t *testing.T) {
	t.Parallel()
	f := joining(t)
	f.Write("/etc/ufw/ufw.conf", "ENABLED=yes\n")
	assert.Contains(t, strings.Join(f.plan().Warnings, "\n"), "Cannot open the migration ports for kvm-a")
}

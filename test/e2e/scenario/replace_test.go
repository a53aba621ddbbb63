//go:build e2e

package scenario

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
	"virtlvm/test/e2e/guides"
)

// TestReplace needs two hosts with watchdogs and the real LVM, as with PROFILE=uml.
func TestReplace(t *testing.T) {
	realLVM.run(t, scenario{"wiped_host", replaceWipedHost, true})
}

const (
	replacedSecret = "5ec2e700-0000-4000-8000-0000000000b1"
	replacedValue  = "the-only-key-of-vault"
)

// replacedGuest runs an encrypted HA guest, whose secret is defined only on this host.
const replacedGuest = `set -e
echo "<secret private='yes'><uuid>` + replacedSecret + `</uuid></secret>" | virsh -q secret-define /dev/stdin
printf ` + replacedValue + ` | virsh -q secret-set-value ` + replacedSecret + ` --plain --file /dev/stdin
echo "<network><name>vault-lan</name><forward mode='open'/><dns enable='no'/><ip address='10.79.0.1' prefix='24'/></network>" |
	virsh -q net-define /dev/stdin
virsh -q 'net-start vault-lan; net-autostart vault-lan'
virtlvm host sync kvm-b
truncate -s 16M /srv/vault.raw
virtlvm guest create vault --image /srv/vault.raw --vg vg_san --memory 48M --network vault-lan
virtlvm guest attach vault --size 16M --secret ` + replacedSecret + `
virtlvm guest start vault --on kvm-a
virtlvm ha enable vault`

// replaceWipedHost types the guide for a host that is replaced. The new host then takes over an encrypted guest.
func replaceWipedHost(e *env) {
	if !e.c.Profile.UML {
		e.Skip("the hosts have no watchdogs")
	}
	page, err := guides.Guide{Page: "set-up-hosts"}.Read(os.DirFS("../.."))
	require.NoError(e, err)
	examples := guides.Part{Sections: []string{"Replace a host"}}.Examples(page)
	require.Len(e, examples, 4)

	e.step(e.a, replacedGuest)
	e.until(e.b, "test -e /etc/libvirt/secrets/"+replacedSecret+".base64")
	require.NoError(e, e.b.Kill())
	require.NoError(e, e.b.Reinstall(e.ctx))
	e.until(e.a, "virtlvm host list | grep -E '^kvm-b .* dead '")
	for _, x := range examples {
		host := e.a
		if strings.HasPrefix(x.Command, "virtlvm setup") {
			host = e.b
			e.installOnNewHost(host)
		}
		e.step(host, "echo y | script -qec "+cluster.Quote("stty cols 140 -echo; "+x.Command)+" /dev/null")
	}
	assert.Contains(e, e.must(e.b, "virsh secret-dumpxml "+replacedSecret), "private='yes'")
	e.until(e.a, "virtlvm ha status vault | grep -E 'vault +running +kvm-a +protected'")
	for _, h := range e.hosts {
		search := "{ journalctl -o cat; find /var/lib/virtlvm /run/virtlvm /var/log/libvirt -type f -size -20M ! -path '*/reserve/*' " +
			"-exec cat {} +; } | grep -ac -e " + replacedValue + " -e $(printf " + replacedValue + " | base64) || true"
		assert.Equal(e, "0", e.must(h, search), "%s has stored the value outside libvirt", h.Name)
	}

	failed := time.Now()
	require.NoError(e, e.a.Kill())
	e.until(e.b, "virsh domstate vault | grep running")
	e.Logf("kvm-b has restarted the guest after %.0f s", time.Since(failed).Seconds())
	assert.Equal(e, []*cluster.Host{e.b}, e.runners("vault"))
	assert.Contains(e, e.must(e.b, "virsh qemu-monitor-command vault --hmp info block"), "encrypted")

	e.step(e.b, "virtlvm guest stop vault --force")
	e.boot(e.a)
	require.NoError(e, e.a.StartLockspace(e.ctx))
	e.awaitPeers()
	e.until(e.b, "virtlvm guest delete vault --yes")
	for _, h := range e.hosts {
		e.must(h, "virsh -q 'secret-undefine "+replacedSecret+"; net-destroy vault-lan; net-undefine vault-lan'; rm -f /srv/vault.raw")
	}
}

func (e *env) installOnNewHost(h *cluster.Host) {
	e.must(h, "test ! -e /var/lib/virtlvm -a ! -e /etc/libvirt/secrets/"+replacedSecret+".xml")
	_, err := h.InstallDeb(e.ctx, suite.debs.New)
	require.NoError(e, err)
	require.NoError(e, h.WriteFile(e.ctx, "/etc/virtlvm/virtlvm.toml", []byte(slowLogins)))
	e.must(h, "systemctl reload virtlvmd")
}

//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRegressionAudit(t *testing.T) { run(t, scenario{"audit", auditNamesPeople, true}) }

// asAlice runs a command with sudo.
func asAlice(command string) string {
	return `id alice >/dev/null 2>&1 || { useradd alice && echo 'alice ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/alice; }
runuser -u alice -- sudo ` + command
}

func auditNamesPeople(e *env) {
	e.step(e.a, asAlice("virtlvm guest create audited --pxe --size 8M --memory 64M --network default --vg vg_san --start"))
	home := e.runners("audited")[0]
	other := e.hosts[2-home.ID]
	e.step(other, "virtlvm guest set audited --protect --tag a --tag b && virtlvm guest set audited --remove-tag a")
	assert.Regexp(e, `(?s)<virtlvm-tags:tag>b<.*\naudited +running .* b `,
		e.must(home, "virsh dumpxml audited | grep -v '>a<' && virtlvm guest list --tag b"))
	e.step(home, "virtlvm guest migrate audited --to-host "+other.Name)
	e.step(other, asAlice("virsh migrate --live audited qemu+ssh://"+home.Name+"/system"))
	e.step(home, asAlice("virsh managedsave audited"))
	e.step(home, "virtlvm guest set audited --tag saved && virtlvm guest start audited && virtlvm guest show audited | grep 'b, saved'")
	e.step(home, asAlice("virsh destroy audited"))
	e.step(home, "virsh start audited && virtlvm guest stop audited --force")
	e.step(other, "! virtlvm guest delete audited --yes && virtlvm guest set audited --unprotect")
	e.step(e.b, asAlice("virtlvm guest delete audited --yes"))

	want := `alice guest.create succeeded
root guest.set succeeded
root guest.set succeeded
root guest.migrate succeeded
alice libvirt.migrate succeeded
alice libvirt.stop succeeded
root guest.set succeeded
root guest.start succeeded
alice libvirt.stop succeeded
root libvirt.start succeeded
root guest.stop succeeded
root guest.delete refused
root guest.set succeeded
alice guest.delete succeeded`
	e.until(e.b, "journalctl -t virtlvm-audit VIRTLVM_USER=alice VIRTLVM_COMMAND=guest.delete VIRTLVM_OBJECT=audited | grep succeeded")
	e.step(e.a, "virtlvm audit --guest audited")
	require.Equal(e, want, e.must(e.a, "virtlvm audit --guest audited --limit 14 | awk '$4 ~ /^kvm-/ { print $3, $5, $7 }' | tac"))
}

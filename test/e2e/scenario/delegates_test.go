//go:build e2e

package scenario

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRegressionDelegates(t *testing.T) { run(t, scenario{"operator", delegateRunsItsGuest, true}) }

// delegateRunsItsGuest has a user of kvm-a whose guest runs on kvm-b, which knows neither the user nor the group.
func delegateRunsItsGuest(e *env) {
	const as = "runuser -u e2e-ann -- "
	defer e.removeGuests("team-")
	defer e.must(e.a, "virtlvm access revoke e2e-red; systemctl stop e2e-console; userdel -rf e2e-ann; groupdel e2e-red")
	e.must(e.a, `set -e; groupadd e2e-red; useradd -m -G e2e-red -p '*' e2e-ann
for team in red blue; do
	virtlvm guest create team-$team --pxe --size 8M --memory 96M --network default --vg vg_san --tag $team
	virtlvm guest start team-$team --on kvm-b
done`)
	denied := func(command string) {
		assert.Contains(e, e.must(e.a, "! "+as+"virtlvm "+command+" 2>&1 </dev/null"), "permission denied", command)
	}
	denied("guest reboot team-red --force")
	e.step(e.a, "virtlvm access grant e2e-red --tag red --role operator")

	before := e.must(e.b, "virsh domid team-red")
	assert.Contains(e, e.step(e.a, as+"virtlvm guest reboot team-red --force"), "was rebooted on kvm-b")
	assert.NotEqual(e, before, e.must(e.b, "virsh domid team-red"))
	assert.Equal(e, "RFB 003.008", e.must(e.a, "sleep 10 | "+as+"virtlvm guest console team-red --vnc --stdio"))
	for _, command := range []string{
		"guest reboot team-blue --force", "guest console team-blue --stdio", "guest console team-blue --vnc --stdio",
		"guest set team-blue --tag red", "guest migrate team-red kvm-a", "access grant e2e-red --tag blue --role operator",
	} {
		denied(command)
	}

	e.step(e.a, as+"virtlvm snapshot create --all large && virtlvm guest set team-red --memory 64M --remove-network default")
	e.step(e.a, as+"virtlvm snapshot revert team-red large --force --start")
	assert.NotContains(e, e.must(e.b, "virsh dumpxml team-red"), "<interface")
	assert.Contains(e, e.must(e.b, "virsh dominfo team-red | grep 'Max memory'"), "65536")
	e.step(e.b, "virsh blockresize team-red vda 4M")
	denied("snapshot revert team-red large --force")

	e.must(e.a, `set -e; cd ~e2e-ann; `+as+`sh -ec 'mkdir -m 700 .ssh; ssh-keygen -q -N "" -t ed25519 -f .ssh/id_ed25519
echo "restrict,command=\"virtlvm relay\" $(cat .ssh/id_ed25519.pub)" >.ssh/authorized_keys; ssh-keyscan kvm-a >.ssh/known_hosts'`)
	e.step(e.a, as+"virtlvm --host e2e-ann@kvm-a guest pause team-red && "+as+"virtlvm --host e2e-ann@kvm-a guest resume team-red")
	denied("--host e2e-ann@kvm-a guest pause team-blue")

	history := e.step(e.a, as+"virtlvm audit")
	assert.Regexp(e, `e2e-ann +kvm-a +guest.console +team-red +succeeded`, history)
	assert.NotContains(e, history, "team-blue")
	assert.Regexp(e, `e2e-ann +kvm-a +guest.reboot +team-blue +refused`, e.must(e.b, "virtlvm audit --guest team-blue"))

	e.must(e.a, `systemd-run -q --unit e2e-console --uid e2e-ann bash -c \
'exec virtlvm guest console team-red --vnc --stdio < <(sleep 600) >~/console'`)
	e.until(e.a, "grep -a RFB ~e2e-ann/console")
	e.step(e.b, "virtlvm access revoke e2e-red")
	e.until(e.a, "! systemctl is-active e2e-console")
	denied("guest stop team-red --force")
	denied("guest console team-red --stdio")
}

// delegatesBesideOldHost: each release executes the commands of a delegate that the other has accepted, and keeps its limits.
func delegatesBesideOldHost(e *env) {
	const as = "runuser -u daemon -- virtlvm "
	defer e.removeGuests("team-")
	e.must(e.b, `set -e; virtlvm access grant daemon --tag red --role operator
virtlvm guest create team-red --pxe --size 8M --memory 64M --network default --vg vg_san --tag red`)
	defer e.must(e.b, "virtlvm access revoke daemon")
	e.must(e.b, as+"snapshot create team-red one")
	upgrade := e.installOldOn(e.a)
	defer upgrade()
	e.until(e.b, "virtlvm guest start team-red --on kvm-a")

	e.must(e.b, as+"snapshot create team-red two --plan && "+as+"guest stop team-red --force")
	e.must(e.b, "virtlvm guest start team-red --on kvm-b")
	e.until(e.a, as+"guest stop team-red --force")
	e.must(e.b, "virtlvm guest start team-red --on kvm-a")
	assert.NotContains(e, e.must(e.b, as+"audit 2>&1"), "the entries of kvm-a")
	// The old release rewrites the records of the guest and of the cluster.
	e.must(e.a, "virtlvm snapshot create team-red two && virtlvm ha set --network-failover on && virtlvm ha set --network-failover off")

	upgrade()
	e.until(e.b, as+"guest stop team-red --force")
	e.must(e.b, as+"snapshot delete team-red one && ! "+as+"snapshot delete team-red two")
}

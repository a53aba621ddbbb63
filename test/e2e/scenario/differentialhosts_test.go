//go:build e2e

package scenario

import (
	_ "embed"
	"maps"
	"slices"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// diffSide is the software on the hosts.
type diffSide string

const (
	diffPlain   diffSide = "plain"
	diffVirtlvm diffSide = "virtlvm"
)

//go:embed testdata/differential-guest.sh
var diffGuestScript string

//go:embed testdata/differential-operations.sh
var diffOperationsScript string

const diffScriptPath = "/root/differential.sh"

func onBothHosts(e *env, command string) {
	e.Helper()
	require.NoError(e, e.c.All(func(h *cluster.Host) error {
		_, err := h.Must(e.ctx, "set -e\n"+command)
		return err
	}))
}

// installDiffFiles installs the scripts, and firmware that consists of the instruction HLT. It costs no processor time, and its size keeps
// a migration at 1 MiB/s busy for long enough to disturb it.
func installDiffFiles(e *env) {
	for _, h := range e.hosts {
		require.NoError(e, h.WriteFile(e.ctx, diffScriptPath, []byte(diffGuestScript+diffOperationsScript)))
	}
	onBothHosts(e, `head -c 8M /dev/zero | tr '\0' '\364' >/var/lib/libvirt/images/halt.rom`)
}

// withoutVirtlvm calls play while the hosts have no hook, no lock driver and no daemon.
func withoutVirtlvm(e *env, play func()) {
	const isPlain = `test ! -e /etc/libvirt/hooks
test -z "$(grep '^ *lock_manager' /etc/libvirt/qemu.conf)"
test -z "$(systemctl is-active virtlvmd | grep -x active)"
test -z "$(pgrep -f '^/usr/sbin/virtlvm')"`
	const restartLibvirt = "systemctl try-restart " + diffLibvirtUnits

	defer onBothHosts(e, `test ! -e /etc/libvirt/hooks.away || mv /etc/libvirt/hooks.away /etc/libvirt/hooks
systemctl unmask -q `+cluster.Units+`
systemctl start `+cluster.Units+`
virtlvm setup --gate on --yes`) // it restarts libvirt, which then finds the hook
	onBothHosts(e, `virtlvm setup --gate off --yes
systemctl mask --now -q `+cluster.Units+`
mv /etc/libvirt/hooks /etc/libvirt/hooks.away
`+restartLibvirt+"\n"+isPlain)
	play()
	onBothHosts(e, isPlain)
}

// diffLibvirtUnits matches the loaded one of libvirt's monolithic and modular daemons.
const diffLibvirtUnits = "'libvirt[d].service' 'virtqemu[d].service'"

// diffHostFaults returns the commands of the faults that strike both hosts. systemd restarts what they kill.
func diffHostFaults() map[string]string {
	return map[string]string{
		"restart_libvirt": "systemctl try-restart " + diffLibvirtUnits,
		"restart_daemon":  "systemctl restart virtlvmd",
		"kill_daemon":     "systemctl kill --kill-whom=main -s KILL virtlvmd",
		"restart_gate":    "systemctl restart virtlockd",
		"kill_gate":       "systemctl kill --kill-whom=main -s KILL virtlockd",
	}
}

func diffHostFaultNames() []string { return slices.Sorted(maps.Keys(diffHostFaults())) }

func injectHostFault(e *env, side diffSide, fault string) {
	hasVictim := side == diffVirtlvm || fault == "restart_libvirt"
	if hasVictim {
		onBothHosts(e, diffHostFaults()[fault])
	}
}

func removeDiffGuests(e *env, side diffSide) {
	functions := "set +e; side=" + string(side) + "; . " + diffScriptPath
	e.must(e.a, functions+"; remove_cluster_objects")
	onBothHosts(e, functions+"; remove_guests")
	e.removeMatching("/diff")
}

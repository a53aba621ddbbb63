//go:build e2e

package scenario

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestPackage is the life of the package on a host whose guests go on running.
func TestPackage(t *testing.T) {
	if os.Getenv("E2E_ATTACH") != "" { // held hosts may run any build
		require.NoError(t, suite.cluster.All(func(h *cluster.Host) error {
			_, err := h.InstallDeb(suite.ctx, suite.debs.New)
			return err
		}))
	}
	defer func() {
		if suite.ctx.Err() == nil {
			require.NoError(t, suite.cluster.A.EnableGate(suite.ctx)) // a failed scenario can leave it off
		}
	}()
	run(t,
		scenario{"gate_follows_package", gateFollowsPackage, false},
		scenario{"gate_awaits_migration", gateAwaitsMigration, true},
		scenario{"install_adopts", installAdopts, false},
		scenario{"upgrade_running", upgradeRunning, false},
		scenario{"upgrade_commands", upgradeCommands, false},
		scenario{"upgrade_delegates", delegatesBesideOldHost, false},
		scenario{"upgrade_saved", upgradeSaved, true},
	)
	minutes.run(t, scenario{"upgrade_guests", upgradeGuests, true})
	run(t,
		scenario{"two_versions", twoVersions, true},
		scenario{"remove_running", removeRunning, false},
		scenario{"own_hook_kept", ownHookKept, false},
	)
}

// unchanged are what an upgrade may not disturb. Only the enabling of the gate restarts libvirt.
type unchanged struct{ qemu, libvirtd string }

func (e *env) processes(guest string) unchanged {
	e.Helper()
	return unchanged{
		qemu:     e.must(e.a, "cat /run/libvirt/qemu/"+guest+".pid"),
		libvirtd: e.must(e.a, "systemctl show -p MainPID --value "+e.a.Libvirt()),
	}
}

// install installs a package on A.
func (e *env) install(deb string) {
	e.Helper()
	e.installOn(e.a, deb)
}

func (e *env) installOn(h *cluster.Host, deb string) string {
	e.Helper()
	out, err := h.InstallDeb(e.ctx, deb)
	require.NoError(e, err)
	e.Logf("dpkg -i on %s:\n%s", h.Name, out)
	if strings.Contains(out, "Run: systemctl reload "+h.Libvirt()) { // an idle libvirtd exits, and may have restarted without a hook
		e.must(h, "systemctl reload "+h.Libvirt())
	}
	return out
}

// purge removes the package from A with its state. Nothing of it may be left, and guests
// start without it at once.
func (e *env) purge() {
	e.Helper()
	e.Logf("dpkg --purge:\n%s", e.must(e.a, "dpkg --purge virtlvm 2>&1"))
	require.Empty(e, e.must(e.a, "ls -d /etc/libvirt/hooks/qemu.d /var/lib/virtlvm /etc/virtlvm /run/virtlvm 2>/dev/null; grep -rl virtlvm/hooks /etc/libvirt/hooks || true"))
	require.Empty(e, e.must(e.a, "find /etc/pki -name '*.pem' -o -name virtlvm -o -name libvirt-migrate"))
	require.Empty(e, e.must(e.a, "pgrep -x virtlvmd || true"))
	e.define(cluster.Guest{Name: "bare"}, e.a)
	e.start(e.a, "bare")
	require.NoError(e, e.a.RemoveGuest(e.ctx, "bare"))
}

// installAdopts: a host where guests already run, on a volume activated by hand, gets the
// package: the guest is not disturbed, and virtlvm's from then on.
func installAdopts(e *env) {
	v := e.one
	e.purge()
	e.must(e.a, "lvchange -aey "+v.Full())
	e.define(disk("earlier", v), e.a)
	e.start(e.a, "earlier")
	was := e.processes("earlier")

	e.install(suite.debs.New)
	require.Equal(e, was.qemu, e.processes("earlier").qemu)
	e.judged(e.a, "libvirt.gate", api.CheckPass, "")
	e.pausesAndResumes("earlier")
	e.keeps(v, "earlier")
	require.NoError(e, e.a.ProveHook(e.ctx))
	e.destroy(e.a, "earlier")
	e.released(v)
}

// oldVersion is the version that old-package.sh gives the old release.
const oldVersion = "0.0.1"

// installOld gives A the old release, and B too if this one would refuse A. The returned function upgrades them again, once;
// defer it so that a failure also ends on the new build.
func (e *env) installOld() (upgrade func()) {
	e.Helper()
	upgradeA := e.installOldOn(e.a)
	if !e.isRefused(e.a) {
		return upgradeA
	}
	upgradeB := e.installOldOn(e.b)
	return func() {
		upgradeB()
		upgradeA()
	}
}

// installOldOn gives one host the old release, with a journal that this release has created.
func (e *env) installOldOn(h *cluster.Host) (upgrade func()) {
	e.Helper()
	const units = "virtlvmd.service virtlvmd.socket virtlvmd-ro.socket virtlvmd-peer.socket"
	// Install first, as the manual says: the removal of the gate restarts libvirt, whose hook starts the new daemon again.
	e.installOn(h, suite.debs.Old)
	e.must(h, "systemctl stop "+units+" && rm -f /var/lib/virtlvm/virtlvm.db*")
	e.must(h, "systemctl start "+units)
	require.Equal(e, oldVersion, e.daemonVersion(h).Version)
	e.must(h, "systemctl reset-failed")
	require.NoError(e, h.EnableGate(e.ctx)) // by oldVersion, the package has taken it for a release without one
	var once sync.Once
	return func() {
		once.Do(func() {
			e.installOn(h, suite.debs.New)
			require.NotEqual(e, oldVersion, e.daemonVersion(h).Version)
		})
	}
}

func (e *env) daemonVersion(h *cluster.Host) api.Version {
	e.Helper()
	var status api.Status
	require.NoError(e, h.Ask(e.ctx, &status, "status"))
	require.NotEmpty(e, status.Version.Version)
	return status.Version
}

// isRefused reports whether a host has a release before api.OldestPeer.
func (e *env) isRefused(h *cluster.Host) bool {
	e.Helper()
	return e.daemonVersion(h).CheckRelease(h.Name) != nil
}

// history returns a guest's hook calls on A, and the commands that changed its volume there.
func (e *env) history(guest string, v cluster.Volume) (calls []api.HookRecord, changes []string) {
	e.Helper()
	var commands []api.Command
	require.NoError(e, e.a.Ask(e.ctx, &calls, "hooks", "--guest", guest))
	require.NoError(e, e.a.Ask(e.ctx, &commands, "commands", "--limit", "1000"))
	for _, c := range commands {
		if c.Kind != "query" && slices.Contains(c.Targets, v.Full()) {
			changes = append(changes, fmt.Sprint(c.ID, c.Argv, c.State))
		}
	}
	require.NotEmpty(e, calls)
	require.NotEmpty(e, changes)
	return calls, changes
}

// upgradeRunning: an upgrade from the old release keeps a running guest, its lock and the journal.
func upgradeRunning(e *env) {
	v := e.one
	upgrade := e.installOld()
	defer upgrade()
	e.define(disk("kept", v), e.a)
	e.start(e.a, "kept")
	was := e.processes("kept")
	e.must(e.a, "echo '# a line of the administrator' >>/etc/virtlvm/virtlvm.toml")
	defer e.must(e.a, "sed -i '/^# a line of the administrator$/d' /etc/virtlvm/virtlvm.toml")
	hook := e.must(e.a, "stat -c %i /etc/libvirt/hooks/qemu")
	calls, changes := e.history("kept", v)
	const ownAudit = "virtlvm audit --limit 10000 --guest kept | grep -w kvm-a | grep -v ^warning | tr -s ' ' || true" // new in 0.3.0
	audited := e.must(e.a, ownAudit)

	upgrade()
	for line := range strings.Lines(audited) {
		assert.Contains(e, e.must(e.a, ownAudit), line, "the upgrade has lost an entry of the audit log")
	}
	require.Equal(e, was, e.processes("kept"))
	require.NotEqual(e, hook, e.must(e.a, "stat -c %i /etc/libvirt/hooks/qemu"), "the hook was not replaced by another file")
	require.Contains(e, e.must(e.a, "tail -n 1 /etc/virtlvm/virtlvm.toml"), "administrator")
	e.keeps(v, "kept")
	callsAfter, changesAfter := e.history("kept", v)
	require.Equal(e, calls, callsAfter, "the upgrade changed the journal")
	require.Equal(e, changes, changesAfter, "the upgrade lost a command or changed the volume's lock")
	e.destroy(e.a, "kept")
	e.released(v)
}

// removeGate leaves kvm-a like a host on which nobody has enabled the gate or turned it off.
func (e *env) removeGate() { e.must(e.a, "/usr/lib/virtlvm/remove-gate && virsh uri") }

const gateAlarm = "virtlvm alarm list | grep check/kvm-a/libvirt.gate"

// gateFollowsPackage: an upgrade restarts the gate, or enables it unless it was turned off.
func gateFollowsPackage(e *env) {
	const guest, gatePID = "gated", "systemctl show -p MainPID --value virtlockd"
	require.NoError(e, e.a.EnableGate(e.ctx))
	e.define(disk(guest, e.one), e.a)
	e.start(e.a, guest)
	was := e.processes(guest)
	gate := e.must(e.a, gatePID)
	e.install(suite.debs.New)
	require.Equal(e, was, e.processes(guest))
	require.NotEqual(e, gate, e.must(e.a, gatePID))
	e.judged(e.a, "libvirt.gate", api.CheckPass, "")
	e.pausesAndResumes(guest)

	upgrade := e.installOld()
	defer upgrade()
	require.Equal(e, was.qemu, e.processes(guest).qemu)
	e.removeGate()

	upgrade()
	e.judged(e.a, "libvirt.gate", api.CheckPass, "")
	e.pausesAndResumes(guest)

	e.must(e.a, "systemctl reset-failed; "+setupGateOff)
	e.install(suite.debs.New)
	e.judged(e.a, "libvirt.gate", api.CheckWarn, "not enabled")
	e.await(e.a, gateAlarm)
	require.NoError(e, e.a.EnableGate(e.ctx))
	e.await(e.a, "! "+gateAlarm)
	require.Equal(e, was.qemu, e.processes(guest).qemu)
	e.keeps(e.one, guest)
}

// gateAwaitsMigration: the package does not restart libvirt during a migration, and says how to enable the gate afterwards.
func gateAwaitsMigration(e *env) {
	const guest = "leaving"
	e.removeGate()
	e.define(disk(guest, e.one), e.a, e.b)
	e.start(e.a, guest)
	was := e.processes(guest)
	qemu := strings.TrimSpace(was.qemu)
	// The migration cannot advance while the source's QEMU is stopped.
	e.must(e.a, "systemd-run --quiet --collect --unit e2e-leaving virsh migrate --live --bandwidth 1 "+guest+" qemu+ssh://kvm-b/system")
	e.must(e.a, "timeout 120 sh -c \"until grep -q 'async=.migration out' /run/libvirt/qemu/"+guest+".xml; do sleep .05; done\" && "+
		"kill -STOP "+qemu)

	out, err := e.a.InstallDeb(e.ctx, suite.debs.New)
	during := e.processes(guest)
	e.must(e.a, "kill -CONT "+qemu)
	require.NoError(e, err)
	require.Contains(e, out, "would interrupt the job 'migration out'")
	require.Equal(e, was, during)
	e.await(e.a, "! systemctl is-active --quiet e2e-leaving")
	e.alone(e.b, e.one)

	e.install(suite.debs.New)
	e.judged(e.a, "libvirt.gate", api.CheckPass, "")
}

// twoVersions: hosts are upgraded one after the other, and guests migrate between them meanwhile.
func twoVersions(e *env) {
	guest, v := "mixed", e.one
	upgrade := e.installOldOn(e.a)
	defer upgrade()
	require.NotEqual(e, oldVersion, e.daemonVersion(e.b).Version)
	e.define(disk(guest, v), e.a, e.b)
	e.start(e.a, guest)
	if e.isRefused(e.a) {
		refusedUntil(e, upgrade, guest, v)
		return
	}
	require.Zero(e, e.migrate(e.a, e.b, guest).Exit)
	e.alone(e.b, v)
	e.Logf("virtlvm hosts on kvm-b:\n%s", e.must(e.b, "virtlvm hosts"))
	require.Regexp(e, `(?m)^kvm-a .* 0\.0\.1 `, e.must(e.b, "virtlvm hosts"))
	require.Zero(e, e.migrate(e.b, e.a, guest).Exit)

	e.step(e.a, "virtlvm guest migrate "+guest+" --to-host kvm-b")
	for _, h := range e.hosts[:2] {
		e.until(h, "virtlvm audit --guest "+guest+" | tr '\\n' ' ' | grep -E 'kvm-a +guest.migrate .*kvm-b +libvirt.migrate'")
	}
	for _, host := range []string{"kvm-a", "kvm-b"} {
		require.NotContains(e, e.step(e.b, "virtlvm guest migrate "+guest+" --to-host "+host+" 2>&1"), "clear text")
	}
	require.Zero(e, e.migrate(e.b, e.a, guest).Exit)
	e.transportIs(e.b, api.CheckPass, "encrypted")
	upgrade()
	e.transportIs(e.b, api.CheckPass, "encrypted")
	e.over(e.a, guest, v)
}

// refusedUntil: a host before api.OldestPeer is refused in both directions and named, and its guest runs until it is upgraded.
func refusedUntil(e *env, upgrade func(), guest string, v cluster.Volume) {
	const needs = ", but this release needs " + api.OldestPeer + " or later on every host; upgrade virtlvm on kvm-a"
	const refusal = "kvm-a runs virtlvm " + oldVersion + needs
	const alarmed = "virtlvm alarm list | grep 'kvm-a is refused'"
	was := e.processes(guest)
	e.judged(e.b, "hosts.reach", api.CheckFail, refusal)
	e.await(e.b, alarmed)
	require.Contains(e, e.step(e.b, "! virtlvm guest delete "+guest+" --yes 2>&1"), refusal)
	require.Contains(e, e.step(e.b, "! virtlvm --host root@kvm-a volume list 2>&1"), refusal)
	require.Contains(e, e.step(e.a, "! virtlvm guest migrate "+guest+" --to-host kvm-b 2>&1"), needs)
	require.NotZero(e, e.migrate(e.a, e.b, guest).Exit)
	require.Equal(e, was.qemu, e.processes(guest).qemu)
	e.alone(e.a, v)

	upgrade()
	e.judged(e.b, "hosts.reach", api.CheckPass, "kvm-a")
	e.await(e.b, "! "+alarmed)
	require.Zero(e, e.migrate(e.a, e.b, guest).Exit)
	e.over(e.b, guest, v)
}

// removeRunning: the package goes, the guest and its lock stay; when the package is back it
// finds that the guest has gone meanwhile.
func removeRunning(e *env) {
	v := e.one
	require.NoError(e, e.a.EnableGate(e.ctx))
	e.define(disk("left", v), e.a)
	e.start(e.a, "left")
	was := e.processes("left")
	e.Logf("dpkg -r:\n%s", e.must(e.a, "dpkg -r virtlvm 2>&1"))
	require.Equal(e, was.qemu, e.processes("left").qemu)
	e.pausesAndResumes("left")
	require.NoError(e, e.check(e.a, v, cluster.ModeEX))
	e.counts(e.a, v)
	require.Empty(e, e.must(e.a, "ls /etc/libvirt/hooks; pgrep -x virtlvmd || pgrep -fx /usr/sbin/virtlvm-gate || true"))
	e.destroy(e.a, "left")
	e.start(e.a, "left")
	e.destroy(e.a, "left")
	require.NoError(e, e.check(e.a, v, cluster.ModeEX))

	e.install(suite.debs.New)
	e.released(v)
	require.NoError(e, e.a.ProveHook(e.ctx))
}

// ownHook is what an administrator may have: it notes its calls.
const ownHook = `#!/bin/sh
echo "$1 $2" >>/root/own-hook.log
`

// ownHookKept: an administrator's own hook stays as it is, and both are called.
func ownHookKept(e *env) {
	v := e.one
	e.purge()
	require.NoError(e, e.a.WriteFile(e.ctx, "/etc/libvirt/hooks/qemu", []byte(ownHook)))
	e.must(e.a, "chmod 755 /etc/libvirt/hooks/qemu; rm -f /root/own-hook.log; systemctl reload "+e.a.Libvirt())
	e.install(suite.debs.New)
	require.Equal(e, strings.TrimSpace(ownHook), e.must(e.a, "cat /etc/libvirt/hooks/qemu"))
	e.must(e.a, "test -x /etc/libvirt/hooks/qemu.d/50-virtlvm")
	require.NoError(e, e.a.ProveHook(e.ctx))
	e.define(disk("both", v), e.a)
	e.start(e.a, "both")
	e.keeps(v, "both")
	e.destroy(e.a, "both")
	e.released(v)
	require.Contains(e, e.must(e.a, "cat /root/own-hook.log"), "both release")

	e.purge()
	require.Equal(e, strings.TrimSpace(ownHook), e.must(e.a, "cat /etc/libvirt/hooks/qemu"))
	e.must(e.a, "rm -r /etc/libvirt/hooks/qemu /root/own-hook.log")
	e.install(suite.debs.New)
	e.must(e.a, "systemctl reload "+e.a.Libvirt())
	require.NoError(e, e.a.ProveHook(e.ctx))
}

//go:build e2e

package scenario

import (
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// selftestLeftNothing checks all hosts for the self-test's guest, volumes and files.
func (e *env) selftestLeftNothing() {
	e.Helper()
	for _, h := range e.hosts {
		e.until(h, "! { virsh list --all; lvs; ls -d /var/lib/virtlvm/*/; } | grep self")
	}
}

func selftestPasses(e *env) {
	out := e.step(e.a, "virtlvm selftest")
	assert.NotRegexp(e, "FAIL|SKIP", out)
	if e.c.Profile.SVM {
		e.must(e.a, "grep -e '-accel kvm' /var/log/libvirt/qemu/*self*.log")
	}
	assert.Regexp(e, `\d+ writes, none lost`, out)
	e.selftestLeftNothing()
	report := e.must(e.a, "cd $(mktemp -d) && virtlvm report >/dev/null && tar -xOf * --wildcards '*kvm-a/selftest.json'; rm -r $PWD")
	assert.Contains(e, report, `"passed": true`)
}

// selftestBlockedPort drops the migration traffic to kvm-b.
func selftestBlockedPort(e *env) {
	e.must(e.b, `nft 'add table inet e2e; add chain inet e2e in { type filter hook input priority 0; }
		add rule inet e2e in tcp dport 49152-49215 drop'`)
	defer e.must(e.b, "nft delete table inet e2e")
	for _, command := range []string{"selftest", "check --cluster --quiet"} {
		out := e.step(e.a, "! virtlvm "+command)
		assert.Regexp(e, `kvm-a cannot connect to migration port \d+ of kvm-b`, out)
		assert.Contains(e, out, "allow the TCP ports 49152 to 49215 from 10.77.0.1 in the firewall of kvm-b")
	}
	e.selftestLeftNothing()
}

// selftestInterrupted ends the test with Ctrl-C, with the death of the daemon, and with that of the host.
func selftestInterrupted(e *env) {
	const midway = "virtlvm selftest >/root/selftest.log 2>&1 & until grep -q 'migration ports' /root/selftest.log; do sleep 0.1; done; "
	const begin = "set -m; : >/root/selftest.log; " + midway // without job control, the shell makes it ignore SIGINT
	assert.Contains(e, e.step(e.a, begin+"kill -INT $!; wait; cat /root/selftest.log"), "it was cancelled")
	e.selftestLeftNothing()
	assert.Contains(e, e.step(e.a, begin+"systemctl kill -s KILL virtlvmd; wait; cat /root/selftest.log"), "it was interrupted")
	e.selftestLeftNothing()

	e.must(e.b, begin+"sync")
	require.NoError(e, e.b.Kill())
	time.Sleep(e.c.Profile.LeaseExpiry())
	e.rejoin(e.b)
	e.until(e.b, "virtlvm selftest --last | grep 'PASS.*remove everything'")
	e.selftestLeftNothing()
}

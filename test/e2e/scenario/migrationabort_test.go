//go:build e2e

package scenario

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// cancelAt migrates vm1 to a host, and cancels that some seconds after its status file has first matched an expression. It uses
// the API, because a switchover is over before the CLI has started. It prints the status at that moment, and the seconds from the
// cancellation to the end of the command.
const cancelAt = `import http.client, json, re, socket, subprocess, sys, time
to, moment, delay = sys.argv[1:]
def call(method, path):
    daemon = http.client.HTTPConnection("localhost")
    daemon.sock = socket.socket(socket.AF_UNIX)
    daemon.sock.connect("/run/virtlvm/virtlvm.sock")
    daemon.request(method, path, "{}" if method == "POST" else None, {"Content-Type": "application/json"})
    return json.load(daemon.getresponse())
def status():
    try:
        text = open("/run/libvirt/qemu/vm1.xml").read()
    except FileNotFoundError:
        return "gone"
    phase = re.search("<job .*phase=.(\\w+)", text)
    return re.search("<domstatus state=.(\\w+)", text)[1] + "/" + (phase[1] if phase else "none")
submitted = subprocess.check_output(["virtlvm", "guest", "migrate", "vm1", "--to-host", to, "--detach"], text=True)
command = "/v1/commands/" + re.search("command (\\d+)", submitted)[1]
limit = time.time() + 180
while not re.search(moment + "|gone", status()) and time.time() < limit:
    time.sleep(.005)
time.sleep(float(delay))
seen, cancelled = status(), time.time()
call("POST", command + "/cancel")
while call("GET", command)["state"] not in ("COMPLETED", "FAILED") and time.time() < cancelled + 180:
    time.sleep(.2)
print(seen, command.split("/")[-1], time.time() - cancelled)`

// cancelledAtRandom cancels RUNS migrations at moments that follow from SEED. Each must leave the guest running on the host that
// its result names, and the guest must migrate afterwards.
func cancelledAtRandom(e *env) {
	runs, err := strconv.Atoi(cmp.Or(os.Getenv("RUNS"), "10"))
	require.NoError(e, err)
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64)
	require.NoError(e, err)
	random := rand.New(rand.NewPCG(seed, 0))
	moments := []struct {
		status string
		within time.Duration
	}{
		{"running", 500 * time.Millisecond},
		{"begin3|perform3", time.Second},
		{"perform3", 200 * time.Millisecond}, // QEMU connects
		{"perform3", 2500 * time.Millisecond},
		{"paused", 50 * time.Millisecond},
	}

	guest, v := e.running()
	e.fillMemory(e.a, guest, "cat /dev/urandom", 30)
	for _, h := range e.hosts { // the memory then takes 2.5 seconds
		e.must(h, "tc qdisc add dev eth1 root tbf rate 100mbit burst 128k latency 50ms")
		defer e.must(h, "tc qdisc del dev eth1 root")
	}

	from, to := e.a, e.b
	for run := range runs {
		moment := moments[run%len(moments)]
		delay := random.Float64() * moment.within.Seconds()
		out := e.must(from, fmt.Sprintf("python3 -c %s %s '%s' %f", cluster.Quote(cancelAt), to.Name, moment.status, delay))
		var seen, id string
		var took float64
		_, err := fmt.Sscan(out, &seen, &id, &took)
		require.NoError(e, err, out)

		var c api.Command
		require.NoError(e, from.Ask(e.ctx, &c, "command", "show", id))
		e.Logf("%d: cancelled at %s, %s after %.1f s: %s", run+1, seen, c.State, took, cmp.Or(c.Error, c.Outcome))
		require.Less(e, took, 60.0, "seconds from the cancellation to the end of the command")
		if c.State == "COMPLETED" {
			require.NotContains(e, c.Outcome, "stale")
			require.NotContains(e, []string{"running/none", "running/begin3"}, seen, "the cancellation came in time")
			from, to = to, from
		} else {
			require.Equal(e, "FAILED", c.State)
			require.Contains(e, c.Error, "cancelled")
		}
		require.Equal(e, []*cluster.Host{from}, e.runners(guest))
		require.Contains(e, e.must(from, "virsh domstate vm1"), "running")
	}

	e.alone(from, v)
	e.counts(from, v)
	e.step(from, "virtlvm guest migrate vm1 --to-host "+to.Name)
	e.over(to, guest, v)
}

// silence makes kvm-b drop the packets of QEMU's ports, as when a separate migration network fails. Not even a reset gets out.
func (e *env) silence() (undo func()) {
	e.must(e.b, `nft 'table inet silent { chain in { type filter hook input priority 0; tcp dport 49152-49215 drop; };
chain out { type filter hook output priority 0; tcp sport 49152-49215 tcp dport != 22 drop; }; }'`)
	return func() { e.must(e.b, "nft delete table inet silent 2>/dev/null || true") }
}

// endsWhileSilent runs a command that ends the migration of a guest on kvm-a. The limit is below the two minutes after which the
// kernel gives up a connection.
func (e *env) endsWhileSilent(guest, command string) {
	e.Helper()
	e.step(e.a, fmt.Sprintf(`%s && timeout 100 sh -c 'until virsh domjobinfo %s | grep -q "Job type: *None"; do sleep .5; done'`,
		command, guest))
}

// cancelLast cancels the open command of kvm-a, and waits for its failure.
const cancelLast = `id=$(virtlvm command list --state open --json | python3 -c 'import json, sys; print(json.load(sys.stdin)[0]["id"])')
virtlvm command cancel $id && { timeout 100 virtlvm command watch $id 2>&1 || true; } | grep 'cancelled'`

// abortedWhileSilent ends migrations whose data connections get no answer, from the start or in the middle.
func abortedWhileSilent(e *env) {
	const migrate = "virtlvm guest migrate vm1 --to-host kvm-b --detach"
	const virsh = "virsh migrate --live --parallel --parallel-connections 1 vm1 qemu+ssh://kvm-b/system >/dev/null 2>&1 &"
	const sending = "virsh domjobinfo vm1 | grep 'Memory processed.*MiB'"
	const connecting = "ss -Htn state syn-sent | grep -E ':49[12][0-9][0-9]'"
	guest, v := e.running()
	e.fillMemory(e.a, guest, "cat /dev/urandom", 30)
	e.must(e.a, "tc qdisc add dev eth1 root tbf rate 8mbit burst 32k latency 50ms")
	unthrottle := func() { e.must(e.a, "tc qdisc del dev eth1 root 2>/dev/null || true") }
	defer unthrottle()

	for _, tt := range []struct{ begin, moment, end string }{
		{migrate, sending, cancelLast},
		{migrate, connecting, cancelLast},
		{migrate + " --bandwidth 1", connecting, cancelLast}, // libvirt opens a single connection itself
		{virsh, sending, "virsh domjobabort vm1"},
	} {
		func() {
			if tt.moment == connecting {
				defer e.silence()()
			}
			e.step(e.a, tt.begin)
			e.await(e.a, tt.moment)
			if tt.moment == sending {
				defer e.silence()()
				e.pause(3 * time.Second) // the buffers fill
			}
			e.endsWhileSilent(guest, tt.end)
			e.alone(e.a, v)
		}()
	}

	func() { // as with a wrong MTU: the connection is accepted, and the answer to its handshake is lost
		e.must(e.b, `nft 'table inet silent { chain out { type filter hook output priority 0;
tcp sport 49152-49215 tcp dport != 22 meta length > 100 drop; }; }'`)
		defer e.must(e.b, "nft delete table inet silent")
		const connected = "ss -Htnp state established '( dport >= 49152 and dport <= 49215 )' | grep qemu"
		e.step(e.a, migrate)
		e.await(e.a, connected)
		e.endsWhileSilent(guest, cancelLast)
		e.alone(e.a, v)
		assert.Empty(e, e.must(e.a, connected+" || true"), "QEMU begins no migration beside that connection")
	}()

	unthrottle()
	e.counts(e.a, v)
	e.step(e.a, "virtlvm guest migrate vm1 --to-host kvm-b")
	e.over(e.b, guest, v)
}

// mirrorAbortedWhileSilent is abortedWhileSilent for a guest that takes its disk along.
func mirrorAbortedWhileSilent(e *env) {
	const move = "virtlvm guest move " + migrant + " --to-host kvm-b --to-vg " + cluster.VG
	defer e.defineMigrant()()
	e.start(e.a, migrant)

	for _, end := range []string{cancelLast, "virsh domjobabort " + migrant} {
		func() {
			e.step(e.a, move+" --bandwidth 1 --detach")
			e.await(e.a, "virsh domjobinfo "+migrant+" | grep 'File processed.*MiB'")
			defer e.silence()()
			e.endsWhileSilent(migrant, end)
			e.await(e.a, "! virtlvm command list --state open | grep guest.move")
		}()
	}

	undo := e.silence()
	defer undo()
	e.step(e.a, move+" --detach")
	e.await(e.a, "ss -Htn state syn-sent | grep -E ':49[12][0-9][0-9]'")
	e.endsWhileSilent(migrant, cancelLast)
	assert.NotContains(e, e.must(e.b, "lvs --noheadings -o lv_name "+cluster.VG), migrant)

	undo()
	e.step(e.a, move)
	e.migrantArrived()
}

// editedBeforeRestart migrates a guest between each edit of the certificates in qemu.conf and the restart of libvirt.
func editedBeforeRestart(e *env) {
	const conf = "/etc/libvirt/qemu.conf"
	const dir = "/etc/pki/qemu/own"
	guest, v := e.running()
	e.define(cluster.Guest{Name: "bystander"}, e.b) // without a guest, libvirt exits when it is idle
	defer func() { assert.NoError(e, e.b.RemoveGuest(e.ctx, "bystander")) }()
	e.start(e.b, "bystander")

	thereAndBack := func(certificates string) {
		e.transportIs(e.a, api.CheckPass, certificates)
		e.step(e.a, "virtlvm guest migrate vm1 --to-host kvm-b && virtlvm guest migrate vm1 --to-host kvm-a")
	}
	onEach := func(command string) {
		for _, h := range e.hosts {
			e.must(h, command)
		}
	}
	restart := "systemctl restart " + e.a.Libvirt() + " && virsh -q list"
	remove := `sed -i '\,` + dir + `,d' ` + conf
	defer onEach(remove + " && " + restart + " && rm -r " + dir)

	// These certificates have other names than virtlvm's, so that a migration works only if it expects the right ones.
	e.must(e.a, strings.NewReplacer("/etc/pki/qemu", dir, "DNS:$host", "DNS:$host.example.org").Replace(ownCertificates))
	onEach(`echo 'migrate_tls_x509_cert_dir = "` + dir + `"' >>` + conf)
	thereAndBack("virtlvm's certificates")
	onEach(restart)
	thereAndBack("the certificates in " + dir)
	onEach(remove)
	thereAndBack("the certificates in " + dir)
	onEach(restart)
	thereAndBack("virtlvm's certificates")
	e.over(e.a, guest, v)
}

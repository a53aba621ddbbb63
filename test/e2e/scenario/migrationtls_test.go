//go:build e2e

package scenario

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

const (
	memoryMarker = "a secret in the memory of a guest"
	// plainTLS is the command of docs/how-to/migrate-guests.md, for vm1 and a destination.
	plainTLS = "virsh migrate --live --tls --tls-destination %[1]s --parallel vm1 qemu+ssh://%[1]s/system"
)

// capture reads the TCP packets that reach a host's migration ports, until its input ends. It prints their bytes, and how many
// of them contain each argument.
const capture = `import select, socket, sys
wire = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800))
wire.setsockopt(socket.SOL_SOCKET, 33, 256 << 20)  # SO_RCVBUFFORCE
open("/run/capture.ready", "w").close()
markers, total = [marker.encode() for marker in sys.argv[1:]], 0
found = [0] * len(markers)
while wire in select.select([wire, sys.stdin], [], [])[0]:
    packet = wire.recv(1 << 17)
    port = int.from_bytes(packet[(packet[0] & 15) * 4 + 2:][:2], "big")
    if packet[9] == socket.IPPROTO_TCP and 49152 <= port <= 49215:
        total += len(packet)
        found = [count + (marker in packet) for count, marker in zip(found, markers)]
print(total, *found)`

// sniffed runs a command on the destination of a migration, and counts the packets with the markers of the memory and the disk.
func (e *env) sniffed(to *cluster.Host, command string) (memory, disk int) {
	e.Helper()
	out := e.step(to, fmt.Sprintf(`rm -f /run/capture.ready; set -o pipefail
{ timeout 120 sh -c 'until [ -e /run/capture.ready ]; do sleep .1; done' && %s >&2; } | python3 -c %s '%s' %s`,
		command, cluster.Quote(capture), memoryMarker, strings.Repeat("m", 64)))
	var total int
	_, err := fmt.Sscan(out, &total, &memory, &disk)
	require.NoError(e, err)
	require.Greater(e, total, 4<<20, "the capture has missed the migration")
	return memory, disk
}

// fillMemory copies MiB from the output of a program into the memory of a guest, above its first 16 MiB.
func (e *env) fillMemory(h *cluster.Host, guest, program string, mib int) {
	e.Helper()
	e.must(h, fmt.Sprintf(`address=$(virsh -q qemu-monitor-command %[1]s --hmp gpa2hva 0x1000000 | grep -o '0x[0-9a-f]*' | tail -n 1)
dd if=<(%[2]s) of=/proc/$(cat /run/libvirt/qemu/%[1]s.pid)/mem bs=1M count=%[3]d iflag=fullblock seek=$((address)) oflag=seek_bytes \
	conv=notrunc status=none`, guest, program, mib))
}

func (e *env) markMemory(h *cluster.Host, guest string) {
	e.Helper()
	e.fillMemory(h, guest, "yes '"+memoryMarker+"'", 8)
}

// withoutTLS sets migration.tls to false on a host.
func (e *env) withoutTLS(h *cluster.Host) (restore func()) {
	const config = "/etc/virtlvm/virtlvm.toml"
	e.must(h, `sed -i.before '/^\[migration\]/d' `+config+`; printf '[migration]\ntls = false\n' >>`+config+"; systemctl reload virtlvmd")
	e.transportIs(h, api.CheckWarn, "clear text")
	return func() {
		e.must(h, "mv "+config+".before "+config+"; systemctl reload virtlvmd")
		e.transportIs(h, api.CheckPass, "encrypted")
	}
}

// transportIs waits for a result of the check of the migration network and TLS.
func (e *env) transportIs(h *cluster.Host, state, detail string) {
	e.Helper()
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		result := e.results(h)["guests.migration_transport"]
		if result.State != state || !strings.Contains(result.Detail, detail) {
			return fmt.Errorf("%s: %+v", h.Name, result)
		}
		return nil
	}))
}

// encryptedMemory finds the memory of a guest on the wire only if its source has turned TLS off.
func encryptedMemory(e *env) {
	guest, v := e.running()
	e.markMemory(e.a, guest)
	memory, _ := e.sniffed(e.b, "virtlvm guest migrate vm1 --to-host kvm-b")
	assert.Zero(e, memory)
	memory, _ = e.sniffed(e.a, "ssh kvm-b "+fmt.Sprintf(plainTLS, "kvm-a"))
	assert.Zero(e, memory)

	defer e.withoutTLS(e.a)()
	memory, _ = e.sniffed(e.b, "virtlvm guest migrate vm1 --to-host kvm-b")
	assert.Positive(e, memory)
	memory, _ = e.sniffed(e.a, "virtlvm guest migrate vm1 --to-host kvm-a")
	assert.Zero(e, memory)
	e.over(e.a, guest, v)
}

// encryptedStorage is encryptedMemory for a guest that takes its disk along.
func encryptedStorage(e *env) {
	move := func() (memory, disk int) {
		defer e.defineMigrant()()
		e.start(e.a, migrant)
		e.markMemory(e.a, migrant)
		memory, disk = e.sniffed(e.b, "virtlvm guest move "+migrant+" --to-host kvm-b --to-vg "+cluster.VG)
		e.migrantArrived()
		return memory, disk
	}
	memory, disk := move()
	assert.Zero(e, memory)
	assert.Zero(e, disk)

	defer e.withoutTLS(e.a)()
	memory, disk = move()
	assert.Positive(e, memory)
	assert.Positive(e, disk)
}

// encryptedAndInterrupted ends migrations with several TLS connections early, in both directions. The source must survive.
func encryptedAndInterrupted(e *env) {
	guest, v := e.running()
	e.fillMemory(e.a, guest, "cat /dev/urandom", 30)
	from, to := e.a, e.b
	for range 2 {
		for _, interrupt := range []string{"virsh -q domjobabort vm1", "ssh " + to.Name + " 'kill -9 $(cat /run/libvirt/qemu/vm1.pid)'"} {
			e.step(from, "virtlvm guest migrate vm1 --to-host "+to.Name+` --bandwidth 1 2>&1 & command=$!
timeout 120 sh -c 'until virsh domjobinfo vm1 | grep -q "Memory processed.*MiB"; do sleep .2; done' && `+interrupt+" && ! wait $command")
			e.alone(from, v)
			e.counts(from, v)
		}
		e.step(from, "virtlvm guest migrate vm1 --bandwidth 1000 --to-host "+to.Name)
		from, to = to, from
	}
	e.over(e.a, guest, v)
}

// ownCertificates follows docs/how-to/migrate-guests.md.
const ownCertificates = `set -e; cd $(mktemp -d)
openssl req -x509 -newkey rsa:3072 -noenc -days 3650 -subj /CN=migration -addext keyUsage=keyCertSign -keyout ca-key.pem -out ca-cert.pem
for host in kvm-a kvm-b; do
	openssl req -x509 -newkey rsa:3072 -noenc -days 3650 -subj /CN=$host -CA ca-cert.pem -CAkey ca-key.pem \
		-addext subjectAltName=DNS:$host -addext basicConstraints=CA:FALSE -keyout server-key.pem -out server-cert.pem
	cp server-key.pem client-key.pem; cp server-cert.pem client-cert.pem
	tar -c ca-cert.pem server-* client-* | ssh $host 'mkdir -p /etc/pki/qemu && tar -xC /etc/pki/qemu && chown -R libvirt-qemu /etc/pki/qemu'
done`

// changingCertificates migrates a guest after each change that the certificates of a host meet.
func changingCertificates(e *env) {
	const sums = "sha256sum /etc/pki/qemu/*.pem"
	guest, v := e.running()
	thereAndBack := func() {
		e.step(e.a, "virtlvm guest migrate vm1 --to-host kvm-b && virtlvm guest migrate vm1 --to-host kvm-a")
	}
	for _, h := range e.hosts {
		defer e.must(h, "rm -f /etc/pki/qemu/*.pem")
	}

	// A new installation, beside a libvirt that does not know the directory.
	e.define(cluster.Guest{Name: "bystander"}, e.b) // without a guest, libvirt exits when it is idle
	defer func() { assert.NoError(e, e.b.RemoveGuest(e.ctx, "bystander")) }()
	e.start(e.b, "bystander")
	e.must(e.b, "systemctl stop "+cluster.Units+" && rm -r /etc/pki/qemu /etc/pki/libvirt-migrate /var/lib/virtlvm/certificates.json")
	e.must(e.b, "systemctl restart "+e.b.Libvirt()+" && virsh -q list && systemctl start "+cluster.Units)
	e.await(e.b, "test -e /etc/pki/qemu/client-cert.pem")
	thereAndBack()

	// The administrator's own. They leave nothing of virtlvm's, and remain as they are.
	e.must(e.a, ownCertificates)
	e.transportIs(e.b, api.CheckPass, "the certificates in /etc/pki/qemu")
	before := e.must(e.b, sums)
	thereAndBack()
	assert.Equal(e, before, e.must(e.b, sums))
	assert.Empty(e, e.must(e.b, "grep -rl 'BEGIN' /etc/pki/qemu/virtlvm || true"))

	// Only kvm-a keeps them. The alarm precedes any migration.
	e.must(e.b, "rm /etc/pki/qemu/client-*")
	before = e.must(e.b, sums)
	e.transportIs(e.b, api.CheckFail, "was started before")
	e.must(e.b, "systemctl restart "+e.b.Libvirt())
	e.await(e.a, "virtlvm alarm list | grep 'rejects the certificates'")
	assert.Contains(e, e.step(e.a, "! virtlvm guest migrate vm1 --to-host kvm-b 2>&1"), "from one authority")

	// What remains on both hosts serves consoles.
	e.must(e.a, "rm /etc/pki/qemu/client-* && systemctl restart "+e.a.Libvirt())
	thereAndBack()
	assert.Equal(e, before, e.must(e.b, sums))
	e.transportIs(e.a, api.CheckPass, "virtlvm's certificates")
	e.over(e.a, guest, v)
}

// confinedEncryption lets confined guests read the certificates, also through the link that a restarted libvirt uses.
func confinedEncryption(e *env) {
	guest, v := e.running()
	e.markMemory(e.a, guest)
	for range 2 {
		for _, to := range []*cluster.Host{e.b, e.a} {
			memory, _ := e.sniffed(to, "virtlvm guest migrate vm1 --to-host "+to.Name)
			assert.Zero(e, memory)
			e.confined(to, guest)
		}
		for _, h := range e.hosts {
			e.must(h, "systemctl restart "+h.Libvirt())
			e.await(h, "virsh -q list && ! ls /etc/pki/qemu/*.pem")
		}
	}
	e.over(e.a, guest, v)
}

// speedOfEncryption migrates a guest with random data back and forth: from kvm-a in clear text, and from kvm-b with the defaults.
func speedOfEncryption(e *env) {
	const guest = "speed-tls"
	mib := 1024
	if !e.c.Profile.Container { // the others have less memory
		mib = 128
	}
	defer e.removeGuests("speed")
	defer e.withoutTLS(e.a)()
	e.must(e.a, "lvcreate -qq -y -an -Wn -Zn -L 32M -n "+guest+" vg_san")
	e.define(cluster.Guest{Name: guest, Disks: []cluster.Disk{{Source: "/dev/vg_san/" + guest}}}, e.a, e.b)
	for _, h := range e.hosts {
		e.must(h, fmt.Sprintf("virsh -q 'setmaxmem %[1]s %[2]dM --config; setmem %[1]s %[2]dM --config'", guest, mib+32))
	}
	e.start(e.a, guest)
	e.fillMemory(e.a, guest, "cat /dev/urandom", mib)

	taken := samples{}
	migrate := func(name string, from, to *cluster.Host) {
		e.sample(taken, name, from, "virtlvm guest migrate "+guest+" --to-host "+to.Name)
		ms, err := strconv.Atoi(e.must(to, "virsh domjobinfo "+guest+" --completed --keep-completed | awk '/^Total downtime/ { print $3 }'"))
		require.NoError(e, err)
		taken["pause "+name] = append(taken["pause "+name], time.Duration(ms)*time.Millisecond)
	}
	for range speedRounds {
		migrate("clear", e.a, e.b)
		migrate("tls", e.b, e.a)
	}
	e.compare("migrate_tls", taken["tls"], taken["clear"], 1.2)
	e.compare("pause_tls", taken["pause tls"], taken["pause clear"], 1)
}

//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/peer"
	"virtlvm/test/e2e/cluster"
)

// TestMigrate covers live migration with virsh on exclusively held volumes, and its common failures.
func TestMigrate(t *testing.T) {
	defer withoutSecond(t)
	run(t,
		scenario{"there_and_back", migrateThereAndBack, true},
		scenario{"refused_by_source", migrateRefusedBySource, true},
		scenario{"destination_cannot_start", migrateDestinationCannotStart, true},
		scenario{"aborted_during_transfer", migrateAbortedDuringTransfer, true},
		scenario{"mixed_disks", migrateMixedDisks, true},
		scenario{"repeated_hook_calls", migrateRepeatedHookCalls, true},
		scenario{"encrypted_memory", encryptedMemory, true},
		scenario{"encrypted_storage", encryptedStorage, true},
		scenario{"encrypted_and_interrupted", encryptedAndInterrupted, true},
		scenario{"changing_certificates", changingCertificates, true},
		scenario{"edited_before_restart", editedBeforeRestart, true},
		scenario{"cancelled_at_random", cancelledAtRandom, true},
		scenario{"aborted_while_silent", abortedWhileSilent, true},
		scenario{"mirror_aborted_while_silent", mirrorAbortedWhileSilent, true},
		scenario{"own_keys", ownKeys, true},
		scenario{"saved_and_run_elsewhere", savedAndRunElsewhere, true},
	)
	realLVM.run(t, scenario{"pvmove", pvmove, true})
}

// migrate is what an operator types.
func (e *env) migrate(from, to *cluster.Host, guest string, options ...string) cluster.Result {
	e.Helper()
	args := append([]string{"migrate", "--live"}, options...)
	r, err := from.Virsh(e.ctx, append(args, guest, "qemu+ssh://"+to.Name+"/system")...)
	require.NoError(e, err)
	e.Logf("virsh %s %s qemu+ssh://%s/system: exit %d after %.1f s %s", strings.Join(args, " "), guest, to.Name, r.Exit, r.Duration.Seconds(), r.Output())
	return r
}

// migrateThereAndBack: nothing goes wrong, there and back again.
func migrateThereAndBack(e *env) {
	v := e.one
	e.define(disk("vm1", v), e.a, e.b)
	e.start(e.a, "vm1")
	e.holds(e.a, v, cluster.ModeEX)
	from, to := e.a, e.b
	for range 2 {
		leases := e.recorded(v, func() {
			require.Zero(e, e.migrate(from, to, "vm1").Exit)
			e.holds(to, v, cluster.ModeEX)
		})
		e.holds(from, v, cluster.ModeOff)
		require.Equal(e, cluster.Lease{EX: from.ID}, leases[0])
		require.Equal(e, cluster.Lease{EX: to.ID}, leases[len(leases)-1])
		e.Logf("virtlvm guest handoff vm1 on %s:\n%s", to.Name, e.must(to, "virtlvm guest handoff vm1"))
		e.counts(to, v)
		e.refused(from, "vm1", to.Name, "vg_san/vm1")
		from, to = to, from
	}
	// Nothing of it was lost on the way: what the guest has written, by its own memory, is on the disk,
	// and the same bytes are seen from both sides.
	e.must(e.a, "virsh -q suspend vm1")
	var memory, written uint32
	_, err := fmt.Sscanf(e.must(e.a, "virsh -q qemu-monitor-command vm1 --hmp 'xp /1uw 0x7e08' | cut -d: -f2"), "%d", &memory)
	require.NoError(e, err)
	written, err = e.a.Counter(e.ctx, v)
	require.NoError(e, err)
	require.Contains(e, []uint32{written, written + 1}, memory, "the last write may not have begun")
	sum := "dd if=" + v.Path() + " bs=1M iflag=direct status=none | sha256sum"
	there := e.must(e.a, sum)
	e.destroy(e.a, "vm1")
	e.released(v)
	e.must(e.b, "virsh -q start --paused vm1")
	require.Equal(e, there, e.must(e.b, sum))
	e.destroy(e.b, "vm1")
	e.released(v)
}

// recorded is each lease that a volume has had while something was done, as the disk has it. It
// is an error if nobody had the volume at a time, or one host alone and the other as well.
func (e *env) recorded(v cluster.Volume, do func()) (leases []cluster.Lease) {
	e.Helper()
	begin := time.Now()
	conflicts := func(l cluster.Lease) bool {
		return l.EX != 0 && slices.ContainsFunc(l.SH, func(id int) bool { return id != l.EX })
	}
	look := func() error {
		l, err := e.b.Lease(e.ctx, v)
		// sanlock owns a lease while it acquires it in shared mode. With leases of 8 MiB, that takes seconds.
		for end := time.Now().Add(10 * time.Second); err == nil && conflicts(l) && time.Now().Before(end); {
			l, err = e.b.Lease(e.ctx, v)
		}
		if err == nil && (len(leases) == 0 || l.String() != leases[len(leases)-1].String()) {
			e.Logf("%6.1f s: the lease of %s says %s", time.Since(begin).Seconds(), v.Full(), l)
			leases = append(leases, l)
		}
		return err
	}
	require.NoError(e, look())
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			select {
			case <-stop:
				done <- nil
				return
			case <-time.After(100 * time.Millisecond):
			}
			if err := look(); err != nil {
				done <- err
				return
			}
		}
	}()
	do()
	close(stop)
	require.NoError(e, <-done)
	require.NoError(e, look())
	for _, l := range leases {
		require.NotEqual(e, "free", l.String(), "nobody has %s", v.Full())
		require.False(e, conflicts(l), "%s: %s", v.Full(), l)
	}
	return leases
}

// migrateRefusedBySource: the source refuses, with our reason, and keeps the guest: where its volumes would be copied onto
// themselves, and where LVM cannot share one, of which `virtlvm guests` warns.
func migrateRefusedBySource(e *env) {
	guest, v := e.running()
	refused := func(why string, options ...string) {
		r := e.migrate(e.a, e.b, guest, options...)
		require.NotZero(e, r.Exit)
		require.Contains(e, r.Stderr, "virtlvm: cannot migrate vm1: ")
		require.Contains(e, r.Stderr, why)
		e.holds(e.a, v, cluster.ModeEX)
		e.holds(e.b, v, cluster.ModeOff)
	}
	refused("would copy its volumes onto themselves", "--copy-storage-all")
	obstacles := func() []string {
		var guests []api.Guest
		require.NoError(e, e.a.Ask(e.ctx, &guests, "guests"))
		require.Len(e, guests, 1)
		return guests[0].CannotMigrate
	}
	require.Empty(e, obstacles())
	e.must(e.a, "lvcreate -qq -y -s -L 8m -n snap "+v.Full())
	const origin = "vg_san/vm1 is the origin of snapshot vg_san/snap, which LVM cannot share between two hosts"
	require.Equal(e, []string{origin}, obstacles())
	refused(origin)
	e.must(e.a, "lvremove -qq -y vg_san/snap")
	require.Empty(e, obstacles())
	e.over(e.a, guest, v)
}

// migrateDestinationCannotStart: QEMU cannot start on the destination, where a disk of no concern to us is missing.
func migrateDestinationCannotStart(e *env) {
	v := e.one
	e.must(e.a, "truncate -s 1M /srv/here-only.img")
	defer e.must(e.a, "rm -f /srv/here-only.img")
	e.define(cluster.Guest{Name: "vm1", Disks: []cluster.Disk{
		{Source: v.Path()}, {Type: "file", Source: "/srv/here-only.img", ReadOnly: true},
	}}, e.a, e.b)
	e.start(e.a, "vm1")
	r := e.migrate(e.a, e.b, "vm1")
	require.NotZero(e, r.Exit)
	require.Contains(e, r.Stderr, "here-only.img")
	e.over(e.a, "vm1", v)
}

// migrateAbortedDuringTransfer: aborted while memory moves; then the destination's QEMU is killed.
func migrateAbortedDuringTransfer(e *env) {
	guest, v := e.running()
	r := e.whileMoving(e.a, e.b, guest, func(undo func()) {
		e.must(e.a, "virsh -q domjobabort vm1")
		undo()
	})
	require.NotZero(e, r.Exit)
	e.alone(e.a, v)
	r = e.whileMoving(e.a, e.b, guest, func(undo func()) {
		e.must(e.b, "kill -9 $(cat /run/libvirt/qemu/vm1.pid)")
		undo()
	})
	require.NotZero(e, r.Exit)
	e.over(e.a, guest, v)
}

// migrateMixedDisks: a disk that the guest writes all the while, and beside it a qcow2 chain, a shareable disk, one in
// another volume group, one that was plugged in while the guest ran, and one that is none of our business.
func migrateMixedDisks(e *env) {
	e.second()
	for _, h := range e.hosts {
		require.NoError(e, h.WriteFile(e.ctx, "/srv/none.img", make([]byte, 1<<20)))
		defer e.must(h, "rm -f /srv/none.img")
	}
	for _, name := range []string{"data", "plugged"} {
		e.must(e.a, "lvcreate -qq -y -an -Wn -Zn -L 16m -n "+name+" "+cluster.Second)
	}
	there, plugged := e.inSecond("data"), e.inSecond("plugged")

	g := cluster.Guest{Name: "chain", Disks: []cluster.Disk{
		{Source: e.one.Path()},
		{Source: e.top.Path(), Format: "qcow2"},
		{Source: e.two.Path(), Shareable: true},
		{Source: there.Path()},
		{Type: "file", Source: "/srv/none.img", ReadOnly: true},
	}}
	e.define(g, e.a, e.b)
	e.start(e.a, "chain")
	require.NoError(e, e.a.WriteDisk(e.ctx, "chain", 1, 0x5b, 1<<20, 64<<10))
	e.must(e.a, "lvchange -aey "+plugged.Full())
	e.must(e.a, "virsh -q attach-disk chain "+plugged.Path()+" vdf --driver qemu --subdriver raw --cache none --targetbus virtio --live")
	require.NoError(e, cluster.Eventually(e.ctx, time.Minute, func() error { return e.held("chain", plugged) }))

	require.Zero(e, e.migrate(e.a, e.b, "chain").Exit)
	e.alone(e.b, e.top)
	e.alone(e.b, e.one)
	for _, v := range []cluster.Volume{e.mid, e.base, e.two} {
		e.holds(e.b, v, cluster.ModeSH)
		e.holds(e.a, v, cluster.ModeOff)
	}
	e.alone(e.b, there)
	e.alone(e.b, plugged)
	e.counts(e.b, e.one)
	require.NoError(e, e.b.CheckDisk(e.ctx, e.top, "qcow2", 0x5b, 1<<20, 64<<10))
	e.destroy(e.b, "chain")
	e.released(e.top, e.mid, e.base, e.two, e.one, there, plugged)
}

// held says whether A's daemon has a hold of a volume for a guest.
func (e *env) held(guest string, v cluster.Volume) error {
	var guests []api.Guest
	if err := e.a.Ask(e.ctx, &guests, "guests"); err != nil {
		return err
	}
	for _, g := range guests {
		for _, d := range g.Volumes {
			if g.Name == guest && d.Volume == v.Full() {
				return nil
			}
		}
	}
	return fmt.Errorf("%s is not held for %s: %+v", v.Full(), guest, guests)
}

// migrateRepeatedHookCalls: hook calls that come twice, or that nobody should make, under a running guest, also
// after it has changed hosts. (What lay in the spool: release_while_masked.)
func migrateRepeatedHookCalls(e *env) {
	guest, v := e.running()
	call := func(h *cluster.Host, op, sub, extra string) {
		e.must(h, "virsh -q dumpxml vm1 | /etc/libvirt/hooks/qemu vm1 "+op+" "+sub+" "+extra)
	}
	disturb := func(h *cluster.Host) {
		for range 2 {
			call(h, "started", "begin", "-")
			call(h, "reconnect", "begin", "-")
			call(h, "stopped", "end", "migrated")
			call(h, "release", "end", "migrated")
		}
		call(h, "start", "begin", "-")
		e.alone(h, v)
		e.counts(h, v)
	}
	disturb(e.a)
	require.Zero(e, e.migrate(e.a, e.b, guest).Exit)
	disturb(e.b)
	// And late news at the source, of a guest that is gone from there.
	call(e.a, "stopped", "end", "migrated")
	call(e.a, "release", "end", "migrated")
	e.over(e.b, guest, v)
}

// ownKeys: the daemons reach each other with keys of their own, which open nothing but the relay, as
// `virtlvm peer authorize` tells an administrator to set up. What is missing is told, and never asked for.
func ownKeys(e *env) {
	const ssh, key, known = "/root/.ssh/", "id_ed25519", "known_hosts"
	guest, v := e.running()
	for _, h := range e.hosts {
		e.must(h, "cp "+ssh+"authorized_keys "+ssh+"authorized_keys.before")
		defer e.must(h, "rm -rf /etc/virtlvm/ssh; mv "+ssh+"authorized_keys.before "+ssh+"authorized_keys; systemctl restart virtlvmd")
	}
	// without does something while root's own files are not there.
	without := func(hosts []*cluster.Host, do func(), files ...string) {
		for _, h := range hosts {
			for _, f := range files {
				e.must(h, "mv "+ssh+f+" "+ssh+f+".away")
				defer e.must(h, "mv "+ssh+f+".away "+ssh+f)
			}
		}
		do()
	}
	for file, fix := range map[string]string{
		key:   "run 'virtlvm peer authorize' on this host and add the key to the authorized_keys of root@kvm-b",
		known: "run 'virtlvm peer authorize' on kvm-b and add its host key to /etc/virtlvm/ssh/known_hosts on this host",
	} {
		without(e.hosts[:1], func() {
			r, err := e.a.Run(e.ctx, "timeout 60 virtlvm peer test kvm-b </dev/null")
			require.NoError(e, err)
			e.Logf("virtlvm peer test without %s: exit %d after %.1f s: %s", file, r.Exit, r.Duration.Seconds(), r.Output())
			require.Equal(e, 9, r.Exit)
			require.Contains(e, r.Output(), fix)
		}, file)
	}

	var a peer.Authorization
	for _, h := range []*cluster.Host{e.b, e.a} {
		other := e.a
		if h == e.a {
			other = e.b
		}
		require.NoError(e, h.Ask(e.ctx, &a, "peer", "authorize"))
		e.must(other, "install -d -m 700 /etc/virtlvm/ssh; echo "+cluster.Quote(a.AuthorizedKeys)+" >>"+ssh+"authorized_keys")
		for _, key := range a.KnownHosts {
			e.must(other, "echo "+cluster.Quote(key)+" >>/etc/virtlvm/ssh/known_hosts")
		}
	}
	shell, err := e.a.Run(e.ctx, "ssh -F none -o IdentitiesOnly=yes -o BatchMode=yes -i "+a.KeyFile+" root@kvm-b hostname </dev/null")
	require.NoError(e, err)
	require.NotContains(e, shell.Stdout, "kvm-b", "the key opens a shell")

	// The daemons keep the connections that they make now; virsh needs root's files again.
	without(e.hosts, func() {
		for _, h := range e.hosts {
			e.must(h, "systemctl restart virtlvmd")
		}
		for _, h := range e.hosts {
			e.Logf("virtlvm peer test on %s:\n%s", h.Name, e.must(h, "virtlvm peer test"))
			require.NoError(e, cluster.Eventually(e.ctx, time.Minute, func() error {
				var hosts []api.Host
				err := h.Ask(e.ctx, &hosts, "hosts")
				for _, other := range hosts {
					if err == nil && other.Daemon == nil {
						err = fmt.Errorf("the daemon of %s does not reach %s: %s", h.Name, other.Name, other.Problem)
					}
				}
				return err
			}))
		}
	}, key, known)
	require.Zero(e, e.migrate(e.a, e.b, guest).Exit)
	e.over(e.b, guest, v)
}

// savedAndRunElsewhere: what a saved guest remembers of its disk is old when it has run on another host since.
func savedAndRunElsewhere(e *env) {
	v := e.one
	e.define(disk("vm1", v), e.a, e.b)
	e.start(e.a, "vm1")
	e.must(e.a, "virsh -q managedsave vm1")
	e.released(v)
	e.start(e.a, "vm1")
	e.counts(e.a, v)
	e.must(e.a, "virsh -q managedsave vm1")
	e.released(v)
	e.refused(e.b, "vm1", "managed-save image on "+e.a.Name)
	// The start is allowed if the image cannot be found, as when its host is down.
	e.must(e.a, "mv /var/lib/libvirt/qemu/save/vm1.save /var/lib/libvirt/qemu/save/hidden")
	e.start(e.b, "vm1")
	e.must(e.a, "mv /var/lib/libvirt/qemu/save/hidden /var/lib/libvirt/qemu/save/vm1.save")
	r := e.migrate(e.b, e.a, "vm1")
	require.NotZero(e, r.Exit)
	require.Contains(e, r.Stderr, "the guest has an outdated managed-save image on "+e.a.Name)
	e.holds(e.b, v, cluster.ModeEX)
	e.destroy(e.b, "vm1")
	e.released(v)
	e.refused(e.a, "vm1", e.b.Name+" has held vg_san/vm1 since the guest was saved on this host", "virsh managedsave-remove vm1")
	e.must(e.a, "virsh -q managedsave-remove vm1")
	e.start(e.a, "vm1")
	e.destroy(e.a, "vm1")
	e.released(v)
}

// pvmove: LVM would share a volume whose extents are being moved, and each host would mirror them by itself.
func pvmove(e *env) {
	const volume = cluster.VG + "/large"
	e.must(e.a, "lvcreate -qq -y -an -Wn -Zn -L 600m -n large "+cluster.VG)
	e.define(cluster.Guest{Name: "vm1", Disks: []cluster.Disk{{Source: "/dev/" + volume}}}, e.a, e.b)
	e.start(e.a, "vm1")
	e.must(e.a, "pvmove -b -i 20 --alloc anywhere -n large "+e.c.Profile.Device(1)+" "+e.c.Profile.Device(1)) // looks every 20 s whether it is done
	r := e.migrate(e.a, e.b, "vm1")
	require.NotZero(e, r.Exit)
	require.Contains(e, r.Stderr, volume+" is being moved by pvmove")
	e.must(e.a, "while lvs -a --noheadings -o lv_name "+cluster.VG+" | grep -q pvmove; do sleep 1; done")
	require.Zero(e, e.migrate(e.a, e.b, "vm1").Exit)
	e.destroy(e.b, "vm1")
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		_, err := e.a.Must(e.ctx, "lvremove -qq -y "+volume)
		return err
	}))
}

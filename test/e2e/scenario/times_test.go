//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestTimes measures what the real lvchange takes and what virtlvm adds. The hosts are
// emulated: ratios say more than seconds.
func TestTimes(t *testing.T) {
	realLVM.run(t,
		scenario{"times_start", timesStart, false},
		scenario{"times_storm", timesStorm, false},
		scenario{"times_create", timesCreate, false},
		scenario{"times_delete", timesDelete, false},
		scenario{"times_migrate", timesMigrate, true},
		scenario{"times_guest_create", timesGuestCreate, true},
		scenario{"times_guest_delete", timesGuestDelete, true},
		scenario{"times_guest_import", timesGuestImport, true},
		scenario{"times_restore_start", timesRestoreStart, true},
	)
}

// TestLivedIn times every command on a cluster in use.
func TestLivedIn(t *testing.T) {
	defer withoutSecond(t)
	realLVM.run(t, scenario{"every_command", timesLivedIn, true})
}

// rounds of each measurement; the median counts.
const rounds = 3

// migrations that are measured. The first one also connects the hosts.
const migrations = 5

func median(d []time.Duration) time.Duration {
	slices.Sort(d)
	return d[len(d)/2]
}

func (e *env) value(name string, d time.Duration) {
	e.Helper()
	e.Logf("%s %d ms", name, d.Milliseconds())
}

// ratio prints a measure beside what is aimed at. It fails nothing: these hosts share a machine with others.
func (e *env) ratio(name string, value, most float64) {
	e.Helper()
	verdict := "ok"
	if value > most {
		verdict = "MISSED"
	}
	e.Logf("%s %.2f, at most %.2f: %s", name, value, most, verdict)
}

// settle keeps the background work of one measurement (udev, reconciliation) out of the next.
func settle() { time.Sleep(4 * time.Second) }

// compare prints the medians of virtlvm and of bare LVM, and their ratio beside its target.
func (e *env) compare(name string, ours, bare []time.Duration, most float64) {
	e.Helper()
	e.value(name+"_virtlvm", median(ours))
	e.value(name+"_lvm", median(bare))
	e.ratio(name+"_ratio", median(ours).Seconds()/median(bare).Seconds(), most)
}

// compareOnce is compare for operations that take too long to repeat.
func (e *env) compareOnce(name string, ours, bare time.Duration, most float64) {
	e.Helper()
	e.compare(name, []time.Duration{ours}, []time.Duration{bare}, most)
}

func timesStart(e *env) {
	ours, bare := e.timePrepare(1, 8, rounds)
	e.compare("prepare_8_volumes", ours, bare, 1.2)
}

func timesStorm(e *env) {
	ours, bare := e.timePrepare(30, 1, 1)
	e.compare("prepare_30_guests", ours, bare, 1.5)
}

// timePrepare alternates one lvchange of all volumes with simultaneous prepare calls of all
// guests. A refused call fails the scenario.
func (e *env) timePrepare(guests, disksEach, repeats int) (ours, bare []time.Duration) {
	var names, full []string
	for i := range guests * disksEach {
		names = append(names, fmt.Sprint("timed", i))
	}
	volumes, err := e.c.CreateVolumes(e.ctx, 4, names...)
	require.NoError(e, err)
	defer func() { require.NoError(e, e.c.RemoveVolumes(e.ctx, volumes...)) }()
	dir := e.must(e.a, "mktemp -d")
	defer e.must(e.a, "rm -r "+dir)
	for i, name := range names[:guests] {
		g := cluster.Guest{Name: name}
		for _, v := range volumes[i*disksEach:][:disksEach] {
			g.Disks, full = append(g.Disks, cluster.Disk{Source: v.Path()}), append(full, v.Full())
		}
		xml, err := g.XML()
		require.NoError(e, err)
		require.NoError(e, e.a.WriteFile(e.ctx, dir+"/"+name, []byte(xml)))
	}
	// The hooks' parent stands for libvirtd and must outlive them, or the daemon abandons the starts.
	hooks := func(args string) string {
		return "cd " + dir + "; { { for g in *; do /etc/libvirt/hooks/qemu $g " + args + " <$g & done; wait; exec sleep 60 >/dev/null; } 2>>.refused & } | cat"
	}
	for range repeats {
		settle()
		bare = append(bare, e.took(e.a, "lvchange -aey "+strings.Join(full, " ")))
		e.must(e.a, "lvchange -an "+strings.Join(full, " "))
		settle()
		ours = append(ours, e.took(e.a, hooks("prepare begin -")))
		state, err := e.a.State(e.ctx)
		e.must(e.a, hooks("release end failed"))
		require.NoError(e, err)
		require.Empty(e, e.must(e.a, "cat "+dir+"/.refused"))
		for _, v := range volumes {
			require.Equal(e, cluster.ModeEX, state.Mode(v), v.Full())
		}
	}
	return ours, bare
}

// timesCreate alternates `virtlvm volume create` with lvcreate.
func timesCreate(e *env) {
	var names []string
	defer func() {
		volumes, err := e.c.Volumes(e.ctx, names...)
		require.NoError(e, err)
		require.NoError(e, e.c.RemoveVolumes(e.ctx, volumes...))
	}()
	create := func(format string) time.Duration {
		name := fmt.Sprint("created", len(names))
		settle()
		took := e.took(e.a, fmt.Sprintf(format, cluster.VG, name))
		names = append(names, name)
		return took
	}
	var ours, bare []time.Duration
	for range rounds {
		ours = append(ours, create("virtlvm volume create %s/%s --size 4M"))
		bare = append(bare, create("lvcreate -qq -y -aey -L 4M %s -n %s"))
	}
	e.compare("create", ours, bare, 2)
}

// timesDelete alternates `virtlvm volume delete` with lvremove, on inactive volumes.
func timesDelete(e *env) {
	remove := func(command string) time.Duration {
		name := cluster.VG + "/deleted"
		e.must(e.a, "lvcreate -qq -y -aey -L 4M -n deleted "+cluster.VG+" && lvchange -an "+name)
		settle()
		took := e.took(e.a, command+" "+name)
		e.must(e.a, "! lvs "+name)
		return took
	}
	var ours, bare []time.Duration
	for range rounds {
		ours, bare = append(ours, remove("virtlvm volume delete")), append(bare, remove("lvremove -y"))
	}
	e.compare("delete", ours, bare, 5)
}

// hookDuration is how long a guest's latest hook call of an operation took on a host.
func (e *env) hookDuration(h *cluster.Host, guest, op string) time.Duration {
	e.Helper()
	var records []api.HookRecord
	require.NoError(e, h.Ask(e.ctx, &records, "hooks", "--guest", guest, "--limit", "20"))
	var last api.HookRecord
	for _, r := range records {
		if r.Op == op && r.ID > last.ID {
			last = r
		}
	}
	require.NotZero(e, last.ID, "no hook call %s of %s", op, guest)
	return last.Duration
}

// timesMigrate: the handoff beside the bare commands that it needs, on another volume and with
// the guest running where it runs at that moment of a migration: it takes processor time that
// either would have. In turns, because the machine below is now quicker and now slower.
func timesMigrate(e *env) {
	guest, v := e.running()
	others, err := e.c.CreateVolumes(e.ctx, 4, "bare")
	require.NoError(e, err)
	defer func() { require.NoError(e, e.c.RemoveVolumes(e.ctx, others...)) }()
	other := others[0].Full()
	e.must(e.a, "lvchange -aey "+other)

	taken := map[string][]time.Duration{}
	add := func(name string, d time.Duration) {
		taken[name] = append(taken[name], d)
		e.value(name+"_each", d)
	}
	for i := range migrations {
		if i > 0 {
			e.start(e.a, guest)
		}
		add("bare_lend_and_take", e.took(e.b, "ssh kvm-a lvchange -asy "+other+"; lvchange -asy "+other))
		require.Zero(e, e.migrate(e.a, e.b, guest).Exit)
		e.alone(e.b, v)
		add("hook_migrate", e.hookDuration(e.b, guest, "migrate"))
		add("release_to_exclusive", e.promoted(guest, v))
		add("bare_release_and_promote", e.took(e.b, "ssh kvm-a lvchange -an "+other+"; lvchange -aey "+other))
		e.must(e.b, "lvchange -an "+other+"; ssh kvm-a lvchange -aey "+other)
		e.destroy(e.b, guest)
		e.released(v)
	}
	e.must(e.a, "lvchange -an "+other)
	medians := map[string]time.Duration{}
	for name, all := range taken {
		medians[name] = median(all)
		e.value(name, medians[name])
	}
	e.ratio("hook_migrate_per_bare", medians["hook_migrate"].Seconds()/medians["bare_lend_and_take"].Seconds(), 1.3)
	promote, bare := medians["release_to_exclusive"].Seconds(), medians["bare_release_and_promote"].Seconds()
	e.ratio("release_to_exclusive_per_bare", promote/bare, 1.3)
}

// took is how long commands took on a host, without the way to it.
func (e *env) took(h *cluster.Host, commands string) time.Duration {
	e.Helper()
	out := e.must(h, "set -e; export LC_ALL=C LVM_SUPPRESS_FD_WARNINGS=1; t=$(date +%s%N); { "+commands+"; } >/dev/null; echo $(( $(date +%s%N) - t ))")
	ns, err := strconv.ParseInt(strings.TrimSpace(out), 10, 64)
	require.NoError(e, err, out)
	return time.Duration(ns)
}

// promoted is the time from the beginning of `release` on A to the end of the command that
// made the volume exclusive on B, by both journals.
func (e *env) promoted(guest string, v cluster.Volume) time.Duration {
	e.Helper()
	var records []api.HookRecord
	require.NoError(e, e.a.Ask(e.ctx, &records, "hooks", "--guest", guest, "--limit", "20"))
	var released time.Time
	for _, r := range records {
		if r.Op == "release" && r.Received.After(released) {
			released = r.Received
		}
	}
	var commands []api.Command
	require.NoError(e, e.b.Ask(e.ctx, &commands, "commands", "--limit", "50"))
	var exclusive time.Time
	for _, c := range commands {
		if slices.Contains(c.Argv, "-aey") && slices.Contains(c.Targets, v.Full()) && c.Finished.After(exclusive) {
			exclusive = c.Finished
		}
	}
	return exclusive.Sub(released) - e.ahead()
}

// ahead is how far B's clock is ahead of A's.
func (e *env) ahead() time.Duration {
	e.Helper()
	ns := strings.Fields(e.must(e.a, "date +%s%N; ssh kvm-b date +%s%N; date +%s%N"))
	require.Len(e, ns, 3)
	var t [3]int64
	for i, s := range ns {
		var err error
		t[i], err = strconv.ParseInt(s, 10, 64)
		require.NoError(e, err)
	}
	return time.Duration(t[1] - (t[0]+t[2])/2)
}

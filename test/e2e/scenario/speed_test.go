//go:build e2e

package scenario

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestSpeed measures the headline ratios of docs/performance.md. It needs idle processors.
func TestSpeed(t *testing.T) {
	run(t,
		scenario{"start_and_migrate", speedOfMainJob, true},
		scenario{"encryption", speedOfEncryption, true},
		scenario{"drain", speedOfDrain, true},
	)
	realLVM.run(t,
		scenario{"commands", speedOfCommands, true},
		scenario{"hundred_guests", speedOfHundredGuests, true},
	)
}

// speedRounds is the number of times that virtlvm and the bare commands alternate.
const speedRounds = 5

// samples collects durations by name.
type samples map[string][]time.Duration

// sample times commands after a pause, in which the hosts finish their earlier work.
func (e *env) sample(into samples, name string, h *cluster.Host, commands string) {
	e.Helper()
	time.Sleep(time.Second)
	into[name] = append(into[name], e.took(h, commands))
}

// speedOfMainJob compares guests on a flat volume and on an overlay with the same guest on an unmanaged file.
func speedOfMainJob(e *env) {
	defer e.removeGuests("speed")
	const file = "/srv/speed.raw"
	for _, h := range e.hosts {
		e.must(h, "truncate -s 32M "+file+" && chmod 666 "+file)
		defer e.must(h, "rm "+file)
	}
	e.must(e.a, `set -e; cd /dev
for lv in flat base top; do lvcreate -qq -y -aey -L 32M -n speed-$lv vg_san; done
qemu-img create -q -f qcow2 vg_san/speed-base 16M
qemu-img create -q -f qcow2 -b /dev/vg_san/speed-base -F qcow2 vg_san/speed-top
lvchange -an vg_san/speed-flat vg_san/speed-base vg_san/speed-top`)
	disks := map[string]cluster.Disk{
		"bare":    {Source: file, Type: "file"},
		"flat":    {Source: "/dev/vg_san/speed-flat"},
		"overlay": {Source: "/dev/vg_san/speed-top", Format: "qcow2"},
	}
	for name, d := range disks {
		e.define(cluster.Guest{Name: "speed-" + name, Disks: []cluster.Disk{d}}, e.a, e.b)
	}

	taken := samples{}
	repeats := rounds // QEMU takes long to start on hosts with the real LVM
	if e.c.Profile.Container {
		repeats = 7
	}
	for range repeats {
		for _, name := range []string{"bare", "flat", "overlay"} {
			guest := "speed-" + name
			e.sample(taken, "start "+name, e.a, "virsh start "+guest)
			e.sample(taken, "migrate "+name, e.a, "virsh migrate --live --unsafe "+guest+" qemu+ssh://kvm-b/system")
			taken["pause "+name] = append(taken["pause "+name], e.pauseOf(guest))
			e.must(e.b, "virsh -q destroy "+guest)
		}
		if e.c.Profile.Container { // elsewhere, QEMU's start hides the cost of the command
			e.must(e.a, "virsh -q start speed-flat")
			e.sample(taken, "guest migrate", e.a, "virtlvm guest migrate speed-flat --to-host kvm-b")
			e.must(e.b, "virsh -q destroy speed-flat")
			e.define(cluster.Guest{Name: "speed-flat", Disks: []cluster.Disk{disks["flat"]}}, e.a)
		}
	}
	for _, name := range []string{"flat", "overlay"} {
		e.compare("start_"+name, taken["start "+name], taken["start bare"], 1.1)
		e.compare("migrate_"+name, taken["migrate "+name], taken["migrate bare"], 1.1)
		e.compare("pause_"+name, taken["pause "+name], taken["pause bare"], 1.2)
	}
	if e.c.Profile.Container {
		e.compare("guest_migrate", taken["guest migrate"], taken["migrate bare"], 1.2)
	}
}

// pauseOf returns how long the last migration from the first host has paused a guest.
func (e *env) pauseOf(guest string) time.Duration {
	e.Helper()
	ms, err := strconv.Atoi(e.must(e.a, "virsh domjobinfo "+guest+" --completed | awk '/^Total downtime/ { print $3 }'"))
	require.NoError(e, err)
	return time.Duration(ms) * time.Millisecond
}

// createLinked is followed by the name of the new guest.
const createLinked = "virtlvm guest create --image vg_san/speed-template --linked --memory 48M --network none "

// withLinkedGuests creates a template and the guests speed1 to speedN on it, and returns the function that removes them.
func (e *env) withLinkedGuests(n int) (remove func()) {
	e.must(e.a, "virtlvm volume create vg_san/speed-template --size 4M --thin && virtlvm volume template vg_san/speed-template")
	e.must(e.a, fmt.Sprintf("for i in $(seq %d); do %s speed$i || exit; done", n, createLinked))
	return func() { e.removeGuests("speed") }
}

// onOther is followed by a command for the second host. The connection is shared, as that between the daemons is.
const onOther = "ssh -n -o ControlMaster=auto -o ControlPath=/run/speed.ssh -o ControlPersist=600 kvm-b "

// The bare commands that do the work of guest create and guest delete for the guest that the shell variable g names.
const (
	bareCreate = "lvcreate -qq -y -aey -L 4M -n $g vg_san; " +
		"qemu-img create -q -f qcow2 -u -b /dev/vg_san/speed-template -F qcow2 /dev/vg_san/$g 4M; " +
		"lvchange -an vg_san/$g; virsh define /run/speed/$g.xml; " + onOther + "virsh define /run/speed/$g.xml"
	bareDelete = "virsh undefine $g; " + onOther + "virsh undefine $g; lvremove -y vg_san/$g"
)

// withBareDefinitions writes the files that bareCreate needs for the guests speed-bare1 to speed-bareN, and returns the function that
// removes them.
func (e *env) withBareDefinitions(n int) (remove func()) {
	bare := cluster.Guest{Name: "speed-bare", Disks: []cluster.Disk{{Source: "/dev/vg_san/speed-bare", Format: "qcow2"}}}
	e.define(bare, e.a)
	definition := e.must(e.a, "virsh dumpxml speed-bare | grep -v '<uuid>' && virsh -q undefine speed-bare >/dev/null")
	for _, h := range e.hosts {
		require.NoError(e, h.WriteFile(e.ctx, "/run/speed.xml", []byte(definition)))
		e.must(h, fmt.Sprintf(`mkdir /run/speed && for i in $(seq %d); do
uuid=$(printf 5beed000-0000-4000-8000-%%012d $i)
sed -e "s/speed-bare/&$i/" -e "s|</name>|&<uuid>$uuid</uuid>|" /run/speed.xml >/run/speed/speed-bare$i.xml
done`, n))
	}
	e.must(e.a, onOther+"true >/dev/null 2>&1")
	return func() {
		e.must(e.a, onOther+"-O exit")
		for _, h := range e.hosts {
			e.must(h, "rm -r /run/speed /run/speed.xml")
		}
	}
}

// speedOfCommands compares everyday commands with the bare commands that do their work, beside ten other guests.
func speedOfCommands(e *env) {
	defer e.withLinkedGuests(10)()
	defer e.withBareDefinitions(1)()

	taken := samples{}
	for range speedRounds {
		e.sample(taken, "bare guest_create", e.a, "g=speed-bare1; "+bareCreate)
		e.sample(taken, "guest_create", e.a, createLinked+"speed0")
		e.sample(taken, "bare guest_delete", e.a, "g=speed-bare1; "+bareDelete)
		e.sample(taken, "guest_delete", e.a, "virtlvm guest delete speed0 --yes")
		e.must(e.a, "for lv in one two; do lvcreate -qq -y -aey -L 4M -n speed-$lv vg_san && lvchange -an vg_san/speed-$lv || exit; done")
		e.sample(taken, "bare volume_delete", e.a, "lvremove -y vg_san/speed-one")
		e.sample(taken, "volume_delete", e.a, "virtlvm volume delete vg_san/speed-two --yes")
	}
	for name, target := range map[string]float64{"guest_create": 2.5, "guest_delete": 3, "volume_delete": 2} {
		e.compare(name, taken[name], taken["bare "+name], target)
	}
}

// speedOfHundredGuests times the displays beside 100 registered guests and 300 volumes, and the deletion of half of these guests.
func speedOfHundredGuests(e *env) {
	const guests, deleted = 100, 50
	defer e.withLinkedGuests(guests)()
	defer e.withBareDefinitions(deleted)()
	e.must(e.a, fmt.Sprintf("for i in $(seq %d); do lvcreate -qq -y -an -Zn -L 4M -n speed-spare$i vg_san || exit; done", guests))

	taken := samples{}
	for range speedRounds {
		e.sample(taken, "lvs", e.a, "lvs vg_san")
		e.sample(taken, "show", e.a, "virtlvm guest show speed1")
		e.sample(taken, "bare list", e.a, "lvs vg_san; virsh list --all")
		e.sample(taken, "list", e.a, "virtlvm list")
	}
	e.compare("guest_show", taken["show"], taken["lvs"], 1)
	e.compare("list", taken["list"], taken["bare list"], 1.5)

	forEachBare := func(commands string) string {
		return fmt.Sprintf("set -e; for g in $(seq -f speed-bare%%g %d); do %s; done", deleted, commands)
	}
	e.must(e.a, forEachBare(bareCreate))
	e.sample(taken, "bare delete", e.a, forEachBare(bareDelete))
	e.sample(taken, "delete", e.a, fmt.Sprintf("virtlvm guest delete $(seq -f speed%%g %d) --yes", deleted))
	require.Equal(e, strconv.Itoa(guests-deleted), e.must(e.b, "lvs --noheadings -o lv_name vg_san | grep -cE 'speed[0-9]'"))
	e.compareOnce("delete_fifty", taken["delete"][0], taken["bare delete"][0], 1)
}

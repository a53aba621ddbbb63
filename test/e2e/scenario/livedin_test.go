//go:build e2e

package scenario

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// livedInCommands are timed in this order. A line that does not start with "virtlvm" only prepares the next ones.
const livedInCommands = `virtlvm version
virtlvm status
virtlvm check || test $? = 9
virtlvm report /srv/li/report.tar.gz
virtlvm alarm list || test $? -lt 3
virtlvm alarm silence host/kvm-b --for 1m
virtlvm alarm unsilence host/kvm-b
virtlvm notify set li --webhook http://127.0.0.1:9/
virtlvm notify list
virtlvm notify test li || test $? = 9
virtlvm notify delete li
virtlvm access grant daemon --tag li --role console
virtlvm access list
virtlvm access revoke daemon
virtlvm events
virtlvm hooks
virtlvm config check
virtlvm setup --plan
virtlvm peer authorize
virtlvm peer test
virtlvm host list
virtlvm host show kvm-b
virtlvm vg list
virtlvm vg show vg_san
virtlvm lock list
virtlvm volume list
virtlvm guest list --cluster
virtlvm guest show li-5
virtlvm ha status
virtlvm snapshot list li-1
virtlvm command list
virtlvm volume create vg_san/li-a --size 16M
virtlvm volume show vg_san/li-a
virtlvm lock show vg_san/li-a
virtlvm lock where vg_san/li-a
virtlvm lock transfer vg_san/li-a --to-host kvm-b
true && virtlvm volume deactivate vg_san/li-a --host kvm-b
virtlvm volume activate vg_san/li-a
virtlvm volume deactivate vg_san/li-a
virtlvm volume resize vg_san/li-a --size 32M
virtlvm volume copy vg_san/li-a --to-volume vg_san/li-b --from-format raw
virtlvm volume snapshot vg_san/li-a --to-volume vg_san/li-c --from-format raw
virtlvm volume move vg_san/li-b --to-vg vg_two
virtlvm volume export vg_san/li-a /srv/li/a.raw --from-format raw
virtlvm volume import /srv/li/a.raw vg_san/li-d --thin
virtlvm volume compact vg_san/li-d
virtlvm volume template vg_san/li-d
true && virtlvm volume create vg_san/li-e --backing vg_san/li-d
virtlvm volume flatten vg_san/li-e
virtlvm volume erase vg_san/li-c
virtlvm run vg_san/li-c -- true
virtlvm volume delete vg_two/li-b
virtlvm guest import /srv/li/li-import.vmx --vg vg_san
virtlvm guest set li-5 --cpus 2
virtlvm guest attach li-5 vg_san/li-c
virtlvm guest detach li-5 vg_san/li-c
virtlvm guest clone li-5 li-clone
virtlvm guest rename li-clone li-renamed
virtlvm guest delete li-renamed
virtlvm guest unregister li-6
virtlvm guest register li-6
true && virtlvm guest create li-tpm --pxe --size 1G --tpm --network default --vg vg_san
virtlvm guest reset-state li-tpm --tpm
virtlvm snapshot create li-5 one
virtlvm snapshot revert li-5 one
virtlvm snapshot repair li-5
virtlvm snapshot delete li-5 one
virtlvm backup create li-5 --to-dir /srv/li
virtlvm backup list --dir /srv/li
virtlvm backup verify li-5 --dir /srv/li
virtlvm backup restore li-5 --dir /srv/li --name li-restored
virtlvm backup test li-5 --dir /srv/li --boot-timeout 5s
true && virtlvm backup create li-5 --to-dir /srv/li
virtlvm backup prune li-5 --dir /srv/li --keep-last 1
virtlvm backup delete li-5 $(basename /srv/li/li-5/*.manifest.json .manifest.json) --dir /srv/li
virtlvm backup exclude li-5 vda --undo
virtlvm backup policy set li --dir /srv/li-share --guests li-5 --schedule yearly
virtlvm backup policy list
virtlvm backup policy show li
virtlvm backup status
virtlvm backup policy delete li
virtlvm guest move li-7 --to-vg vg_two
true && virtlvm volume delete vg_san/li-7-vda
virtlvm ha enable li-8
virtlvm guest start li-8 --on kvm-a
virtlvm guest reboot li-8 --force
virtlvm guest migrate li-8 kvm-b
virtlvm guest handoff li-8
virtlvm host drain kvm-b
virtlvm host restore kvm-b
virtlvm cluster balance
virtlvm cluster shutdown --force --shutdown-timeout 1s
virtlvm cluster start
virtlvm guest stop li-8 --force
virtlvm ha disable li-8
virtlvm command show 1
virtlvm command watch $(virtlvm command list --json --limit 1 | grep -m1 -oP '"id": ?\K\d+')
virtlvm vg evacuate vg_two --to-vg vg_san
true && for v in $(lvs --noheadings -o lv_full_name vg_two); do virtlvm volume delete $v; done
virtlvm vg remove vg_two
virtlvm vg extend vg_san $lun
virtlvm vg grow vg_san
virtlvm vg reduce vg_san $lun
virtlvm vg create vg_two $lun`

// untimed returns the commands that need a fault or a terminal, or that only start another command.
func untimed() []string {
	return []string{
		"guest console", "guest resolve", "host fenced", "host remove", "command cancel", "command resolve", "command run", "relay", "lease-lost",
	}
}

// timesLivedIn times every command with two VGs and 20 registered thin guests, four of them with a snapshot.
func timesLivedIn(e *env) {
	e.second()
	defer e.removeGuests("li-")
	defer e.must(e.a, "rm -rf /srv/li")
	require.NoError(e, e.a.WriteFile(e.ctx, "/root/li.raw", cluster.BootSector()))
	e.must(e.a, `set -e; mkdir /srv/li; truncate -s 64M /root/li.raw
qemu-img convert -O vmdk /root/li.raw /srv/li/disk.vmdk
printf '%s\n' 'displayName = "li-import"' 'memsize = "64"' 'guestOS = "other"' 'ide0:0.present = "TRUE"' 'ide0:0.fileName = "disk.vmdk"' >/srv/li/li-import.vmx
virtlvm volume import /root/li.raw vg_san/li-base --from-format raw --thin; virtlvm volume template vg_san/li-base`)
	const create = "virtlvm guest create li-%d --linked --memory 64M --network none --image vg_san/li-base --vg %s"
	for i := range 20 {
		vg := cluster.VG
		if i >= 18 {
			vg = cluster.Second
		}
		e.must(e.a, fmt.Sprintf(create, i+1, vg))
	}
	e.must(e.a, "set -e; for i in 1 2 3 4; do virtlvm snapshot create li-$i first; done")

	settle()
	e.value("lvs", e.took(e.a, "lvs"))
	timesDelete(e)
	var ours, bare []time.Duration
	for range rounds {
		settle()
		ours = append(ours, e.took(e.a, fmt.Sprintf(create, 0, cluster.VG)))
		e.must(e.a, "virsh dumpxml li-0 | grep -v '<uuid>' >/run/li.xml && virtlvm guest delete li-0")
		settle()
		bare = append(bare, e.took(e.a, "lvcreate -qq -y -aey -L 16M -n li-0-vda vg_san; "+
			"qemu-img create -q -f qcow2 -u -F qcow2 -b /dev/vg_san/li-base /dev/vg_san/li-0-vda 64M; virsh -q define /run/li.xml"))
		e.must(e.a, "virsh -q undefine li-0 && lvremove -qq -y vg_san/li-0-vda")
	}
	e.compare("guest_create", ours, bare, 5)

	share := e.nfsShare(e.b, e.hosts...)
	for line := range strings.SplitSeq(strings.ReplaceAll(livedInCommands, "/srv/li-share", share), "\n") {
		r, err := e.a.Run(e.ctx, "lun="+e.c.Profile.Device(2)+"; TIMEFORMAT=%1R; time { "+line+"; } >/tmp/li.out 2>&1 </dev/null || { tail /tmp/li.out; false; }")
		require.NoError(e, err)
		if assert.Zero(e, r.Exit, "%s: %s", line, r.Output()) && strings.HasPrefix(line, "virtlvm") {
			e.Logf("%6s s  %s", strings.TrimSpace(r.Stderr), line)
		}
	}
	reference, err := os.ReadFile("../../docs/reference/cli.md")
	require.NoError(e, err)
	commands := regexp.MustCompile("(?m)^- `([a-z][a-z -]*)`: ").FindAllStringSubmatch(string(reference), -1)
	require.NotEmpty(e, commands)
	for _, m := range commands {
		assert.True(e, slices.Contains(untimed(), m[1]) || strings.Contains(livedInCommands, "virtlvm "+m[1]), "%s is not timed", m[1])
	}
}

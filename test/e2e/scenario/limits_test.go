//go:build e2e

package scenario

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionLimits(t *testing.T) {
	withSubject := func(steps func(*subject)) func(*env) {
		return imageScenario(func(e *env) {
			defer e.removeGuests(subjectName)
			steps(&subject{e})
		})
	}
	defer withoutSecond(t)
	run(t,
		scenario{"disk_limit", withSubject(diskLimitLasts), true},
		scenario{"limit_during_copy", withSubject(limitDuringACopy), true},
		scenario{"media", withSubject(mediaOfARunningGuest), true},
		scenario{"pause", withSubject(pauseAndResume), true},
	)
	kernel.run(t, scenario{"network_and_weight", withSubject(networkLimitAndWeight), true})
}

// writingSector returns a boot sector that rewrites the second sector of its disk as fast as the BIOS can.
func writingSector() []byte {
	sector := make([]byte, 512)
	copy(sector, []byte{
		0x31, 0xc0, // xor ax, ax
		0x8e, 0xc0, // mov es, ax
		0xb8, 0x01, 0x03, // again: mov ax, 0x0301 (write one sector)
		0xb9, 0x02, 0x00, // mov cx, 2
		0xba, 0x80, 0x00, // mov dx, 0x80
		0xbb, 0x00, 0x7c, // mov bx, 0x7c00
		0xcd, 0x13, // int 0x13
		0xeb, 0xf0, // jmp again
	})
	copy(sector[510:], []byte{0x55, 0xaa})
	return sector
}

// createFrom creates a guest whose disk begins with a boot sector.
func (s *subject) createFrom(name string, sector []byte, options string) {
	const image = imageDir + "/boot.raw"
	require.NoError(s, s.a.WriteFile(s.ctx, image, sector))
	s.do(s.a, fmt.Sprintf("truncate -s 16M %s && virtlvm guest create %s --image %[1]s --vg vg_san --memory 48M %[3]s", image, name, options))
}

// writeRate returns the requests per second of a guest. A slow host can only lower it.
func (s *subject) writeRate(guest string, seconds int) float64 {
	out := s.must(s.runner(guest), fmt.Sprintf(`count() { virsh domblkstat %s vda | awk '$2 == "wr_req" { print $3 }'; }
began=$(date +%%s%%N); first=$(count); sleep %d; last=$(count); echo $(((last - first) * 1000000000000 / ($(date +%%s%%N) - began)))`,
		guest, seconds))
	thousandths, err := strconv.ParseFloat(strings.TrimSpace(out), 64)
	require.NoError(s, err, out)
	return thousandths / 1000
}

const iopsLimit = 40

// staysLimited waits until a guest writes at least at some rate, and requires that it never exceeds the limit by 10%.
func (s *subject) staysLimited(guest string, least float64, seconds int) {
	s.Helper()
	require.NoError(s, cluster.Eventually(s.ctx, 3*time.Minute, func() error {
		rate := s.writeRate(guest, seconds)
		require.LessOrEqual(s, rate, 1.1*iopsLimit)
		if rate < least {
			return fmt.Errorf("%s writes %.1f times per second", guest, rate)
		}
		return nil
	}))
	shown := s.must(s.b, "virtlvm guest show "+guest)
	assert.Contains(s, shown, fmt.Sprint(iopsLimit, "iops,100M for all disks together"))
	assert.NotRegexp(s, `pending|disk vd\w: `, shown)
}

func (s *subject) isFirstInTop() {
	require.NoError(s, cluster.Eventually(s.ctx, 3*time.Minute, func() error {
		var top struct {
			Guests []struct {
				Name    string
				Limited []string
			}
		}
		out := s.must(s.b, "virtlvm top --once --json --interval 3s")
		require.NoError(s, json.Unmarshal([]byte(out), &top))
		if len(top.Guests) < 2 || top.Guests[0].Name != subjectName || !slices.Contains(top.Guests[0].Limited, "disk") {
			return fmt.Errorf("the guest is not first and limited: %s", out)
		}
		return nil
	}))
}

func diskLimitLasts(s *subject) {
	require.NoError(s, s.c.MakeSecond(s.ctx))
	s.createFrom("case-idle", cluster.BootSector(), "--network none --start")
	s.createFrom("case", writingSector(), "--network none")
	s.do(s.a, "virtlvm snapshot create case unlimited && virtlvm guest start case --on kvm-a")
	s.do(s.b, fmt.Sprintf("virtlvm guest set case --disk-limit %diops,100M", iopsLimit))
	s.staysLimited("case", 0.9*iopsLimit, 10)
	s.isFirstInTop()
	s.do(s.a, "virtlvm guest stop case-idle --force")

	const backups = " " + imageDir + "/to"
	for _, operation := range []string{
		"virtlvm guest attach case --size 16M && virsh blkdeviotune case vdb --live | grep 'group_name *: virtlvm'",
		"virtlvm guest migrate case kvm-b",
		"virtlvm snapshot create case limited",
		"virtlvm guest stop case --force && virtlvm snapshot revert case unlimited --yes && virtlvm guest start case --on kvm-a",
		"virtlvm snapshot delete case limited && virtlvm snapshot delete case unlimited",
		"virtlvm guest move case --to-vg vg_two",
		"virtlvm backup create case --to-dir" + backups + " && virtlvm guest stop case --force && virtlvm guest delete case --yes && " +
			"virtlvm backup restore case --dir" + backups + " && virtlvm guest start case --on kvm-b",
	} {
		s.do(s.a, operation)
		s.staysLimited("case", 1, 3)
	}
	s.do(s.a, "virtlvm guest stop case --force && virtlvm guest clone case case-copy && virtlvm guest start case-copy --on kvm-a")
	s.staysLimited("case-copy", 1, 3)

	s.do(s.a, "virsh blkdeviotune case-copy vda --live --total-iops-sec 30")
	assert.Contains(s, s.must(s.b, "virtlvm guest show case-copy"), "40iops,100M instead of 30iops,100M")
	s.do(s.b, "virtlvm guest set case-copy --disk-limit none")
	assert.NotContains(s, s.must(s.a, "virsh dumpxml case-copy; virsh dumpxml --inactive case-copy"), "iops")
}

// limitDuringACopy changes the limit beside a slow backup, and then beside a move whose disk is slowed down.
func limitDuringACopy(s *subject) {
	const (
		fill = `virsh qemu-monitor-command case --hmp 'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "write -q -P 7 1M 15M"'`
		// No guest of this size outruns a mirror, so this is what the daemon would set.
		slowDown = "virsh blkdeviotune case vda --live --total-iops-sec 0 --write-bytes-sec 1048576 --write-iops-sec 16 " +
			"--group-name 'virtlvm-limit-1?disk=vda'"
		rates = "virsh blkdeviotune case vda --live"
	)
	require.NoError(s, s.c.MakeSecond(s.ctx))
	s.createFrom("case", cluster.BootSector(), "--network none")
	s.do(s.a, "virtlvm guest start case --on kvm-a && "+fill)
	during := func(command string, steps func()) {
		s.must(s.a, "systemd-run -q --collect --unit case-copy virtlvm "+command+" --bandwidth 1M")
		s.succeeds(s.a, "grep -q '<blockjob ' /run/libvirt/qemu/case.xml")
		steps()
		s.succeeds(s.a, "! systemctl -q is-active case-copy")
	}
	hasLimit := func(iops int) {
		s.succeeds(s.a, fmt.Sprintf("%s | grep -x 'total_iops_sec *: %d'", rates, iops))
		assert.Contains(s, s.must(s.b, "virsh dumpxml --inactive case"), fmt.Sprintf("<total_iops_sec>%d<", iops))
		assert.NotContains(s, s.must(s.b, "virtlvm guest show case"), "pending")
	}

	during("backup create case --to-dir "+imageDir+"/to", func() { s.do(s.b, "virtlvm guest set case --disk-limit 300iops") })
	hasLimit(300)

	during("guest move case --to-vg vg_two", func() {
		out := s.must(s.a, slowDown+" && virtlvm guest set case --disk-limit 100iops && "+rates+" && virsh blockjob case vda --raw")
		if strings.Contains(out, "type=") { // on a slow machine, the move may have ended
			assert.Regexp(s, `read_iops_sec *: 84\nwrite_iops_sec *: 16\n`, out)
		}
	})
	hasLimit(100)
	assert.Contains(s, s.must(s.b, "virsh domblklist --inactive case"), "/dev/vg_two/")
}

func mediaOfARunningGuest(s *subject) {
	const inserted = "virsh qemu-monitor-command %s --hmp 'info block' | grep /dev/vg_san/%s"
	s.do(s.b, "truncate -s 2M "+imageDir+"/tools.iso")
	for _, c := range []struct{ guest, machine, drive string }{{"case-q35", "q35", "sdz"}, {"case-pc", "pc", "hdz"}} {
		s.createFrom(c.guest, cluster.BootSector(), "--network none --machine "+c.machine)
		s.do(s.a, "virtlvm guest start "+c.guest+" --on kvm-a")
		s.do(s.b, "cd "+imageDir+" && virtlvm guest attach "+c.guest+" tools.iso --cdrom")
		s.do(s.a, fmt.Sprintf(inserted, c.guest, c.guest+"-"+c.drive))
		s.do(s.a, fmt.Sprintf("virtlvm guest migrate %s kvm-b && virtlvm guest detach %[1]s %s", c.guest, c.drive))
		s.do(s.a, fmt.Sprintf("virtlvm guest stop %s --force && virtlvm guest delete %[1]s --yes", c.guest))
	}
	s.nothingLeft()

	s.createFrom("case", cluster.BootSector(), "--network none")
	s.do(s.a, "virsh detach-disk case sdz --config && virtlvm guest start case --on kvm-a")
	s.do(s.b, "virtlvm guest attach case "+imageDir+"/tools.iso")
	s.do(s.a, fmt.Sprintf(inserted, "case", "case-sda"))
	s.do(s.a, "virtlvm guest migrate case kvm-b && virtlvm guest reboot case --force")
	s.do(s.b, fmt.Sprintf(inserted, "case", "case-sda"))
}

func pauseAndResume(s *subject) {
	for _, guest := range []string{"case", "case-two"} {
		s.createFrom(guest, cluster.BootSector(), "--network none --tag cases")
		s.do(s.a, "virtlvm guest start "+guest+" --on kvm-a")
	}
	s.do(s.b, "virtlvm guest pause case case-two")
	assert.Equal(s, 2, strings.Count(s.must(s.a, "virsh 'domstate case; domstate case-two'"), "paused"))

	s.do(s.a, "virtlvm backup create case --to-dir "+imageDir+"/to && virtlvm guest migrate case kvm-b")
	assert.Contains(s, s.must(s.b, "virsh domstate case"), "paused")
	s.do(s.a, "virtlvm guest resume --tag cases")
	assert.Contains(s, s.must(s.a, "virsh domstate case-two"), "running")
	assert.Contains(s, s.must(s.b, "virsh domstate case"), "running")
}

func networkLimitAndWeight(s *subject) {
	for _, h := range s.hosts {
		s.must(h, "ip link add br-case type bridge && ip link set br-case up")
		defer s.must(h, "ip link delete br-case")
	}
	const state = `tap=$(virsh -q domiflist case | awk '{ print $1 }'); tc class show dev $tap; tc filter show dev $tap parent ffff:
virsh schedinfo case`
	s.createFrom("case", cluster.BootSector(), "--network br-case,limit=2M --cpu-weight 200")
	s.do(s.a, "virtlvm guest start case --on kvm-a")
	assert.Regexp(s, `(?s)htb.* rate 16384Kbit.*police.* rate 16384Kbit.*cpu_shares *: 200\n`, s.must(s.a, state))

	assert.NotContains(s, s.must(s.b, "virtlvm guest set case --network limit=1M --cpu-weight 50 2>&1"), "pending")
	const lowered = `(?s)htb.* rate 8192Kbit.*police.* rate 8192Kbit.*cpu_shares *: 50\n`
	assert.Regexp(s, lowered, s.must(s.a, state))
	s.do(s.a, "virtlvm guest migrate case kvm-b")
	assert.Regexp(s, lowered, s.must(s.b, state))

	assert.NotContains(s, s.must(s.a, "virtlvm guest set case --network limit=none --cpu-weight none 2>&1"), "pending")
	assert.NotRegexp(s, `htb|police|cpu_shares *: 50\n`, s.must(s.b, state))
}

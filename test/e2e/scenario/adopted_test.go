//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/test/e2e/cluster"
)

// TestRegressionAdopted covers facts that only the definition of another tool's guest states.
func TestRegressionAdopted(t *testing.T) {
	defer withoutSecond(t)
	onSubject := func(name string, do func(*subject)) scenario {
		return scenario{name, func(e *env) {
			defer e.removeGuests(subjectName)
			do(&subject{e})
		}, true}
	}
	run(t,
		onSubject("replace_boot_disk", replaceBootDisk),
		onSubject("previous_format", previousFormat),
		onSubject("migration_verdict", migrationVerdict),
	)
}

func replaceBootDisk(s *subject) {
	s.defineOn(s.disk("vda", ""), s.a, s.b)
	s.do(s.a, "virtlvm guest set case --boot cdrom,disk --add-cdrom")
	assert.Contains(s, s.must(s.a, "virtlvm guest detach case vda --persistent 2>&1"), "vda is the boot disk")
	s.do(s.a, "virsh -q start case --paused")
	s.do(s.a, "virtlvm guest attach case "+s.volume("new", 2)+" --target vda --persistent")
	const order = ` case --xpath '//disk[target/@dev="vda"]/boot'`
	assert.Equal(s, `<boot order="2"/>`, s.must(s.a, "virsh dumpxml"+order))
	for _, h := range s.hosts {
		assert.Equal(s, `<boot order="2"/>`, s.must(h, "virsh dumpxml --inactive"+order), h.Name)
	}
}

// untaggedQcow2 returns the XML of a disk on a new volume.
func (s *subject) untaggedQcow2(target string) string {
	disk := strings.Replace(s.disk(target, ""), "raw", "qcow2", 1)
	s.must(s.a, fmt.Sprintf("lvchange -aey %[1]s && qemu-img create -q -f qcow2 /dev/%[1]s 4M && lvchange -an %[1]s", "vg_san/case-"+target))
	return disk
}

func previousFormat(s *subject) {
	const dir = "/srv/case-backups"
	defer s.must(s.a, "rm -rf "+dir)
	add := func(target string) {
		s.must(s.a, `echo "`+s.untaggedQcow2(target)+`" | virsh -q attach-device case /dev/stdin --config`)
	}
	s.defineOn(s.untaggedQcow2("vda"), s.a)
	s.do(s.a, "mkdir -p "+dir+" && virtlvm backup create case --to-dir "+dir)
	add("vdb")
	s.do(s.a, "virtlvm backup restore case --dir "+dir+" && virtlvm snapshot create case one")
	add("vdc")
	s.do(s.a, "virtlvm snapshot revert case one --yes")
	add("vdd")
	s.second()
	s.do(s.a, "virtlvm volume move vg_san/case-vdd --to-vg "+cluster.Second)
	for target, fate := range map[string]string{"vda": "restored", "vdb": "not in the backup", "vdc": "not in the snapshot", "vdd": "moved"} {
		s.do(s.a, "virtlvm guest attach case --read-only vg_san/case-"+target)
		query := fmt.Sprintf(`//disk[source/@dev="/dev/vg_san/case-%s"]/driver`, target)
		assert.Contains(s, s.must(s.a, "virsh dumpxml case --xpath '"+query+"'"), `type="qcow2"`, fate)
	}
	s.untaggedQcow2("vdz")
	assert.Contains(s, s.must(s.a, "virtlvm guest attach case vg_san/case-vdz 2>&1"), "looks like a qcow2 image")
}

// migrationVerdict compares the verdict of 'guest show' with QEMU's own.
func migrationVerdict(s *subject) {
	disk := s.disk("vda", "")
	for _, device := range []string{
		"",
		"<channel type='qemu-vdagent'><target type='virtio' name='com.redhat.spice.0'/></channel>",
		"<sound model='usb'/>",
		"<serial type='null'><target type='usb-serial'/></serial>",
	} {
		s.defineOn(disk, s.a)
		s.redefine("/<controller type='usb'/s/none/piix3-uhci/; s|</devices>|" + device + "&|")
		s.do(s.a, "virsh -q start case --paused")
		want := "migration: +possible"
		if strings.Contains(s.must(s.a, "virsh qemu-monitor-command case query-migrate"), "blocked-reasons") {
			want = "migration: +not possible"
		}
		assert.Regexp(s, want, s.must(s.a, "virtlvm guest show case"), device)
		s.destroy(s.a, subjectName)
		s.must(s.a, "virsh -q undefine case")
	}
}

//go:build e2e

package scenario

import (
	"github.com/stretchr/testify/assert"
)

const smallGuest = " --vg vg_san --memory 64M --network none"

// createWithSeed follows a UEFI guest with a TPM and secret user-data through migration, cloning, renaming and deletion.
func createWithSeed(s *subject) {
	const password = "case-password"
	s.do(s.a, `qemu-img create -q -f qcow2 /root/case.qcow2 16M && printf '#cloud-config\npassword: `+password+`\n' >/run/case.yaml`)
	s.do(s.a, "virtlvm guest create case --image /root/case.qcow2 --size 32M --uefi --tpm --user-data /run/case.yaml"+smallGuest)
	s.do(s.b, "virtlvm guest start case --on kvm-b && virtlvm guest migrate case --to-host kvm-a && virtlvm guest stop case --force")
	s.do(s.b, "virtlvm guest clone case case2")
	for _, guest := range []string{"case", "case2"} {
		seed := s.must(s.a, "virtlvm run --shared vg_san/"+guest+"-vdb -- grep -a -e instance-id -e password /dev/vg_san/"+guest+"-vdb")
		assert.Contains(s, seed, password)
		assert.Contains(s, seed, s.must(s.b, "virsh -q domuuid "+guest))
	}
	for _, h := range s.hosts {
		assert.Empty(s, s.must(h, "{ journalctl -u 'virtlvm*' -o cat; cat /var/lib/virtlvm/virtlvm.db*; } | grep -ac "+password+" | grep -vx 0; true"))
	}
	s.do(s.b, "virtlvm guest rename case case3")
	s.do(s.a, "virtlvm guest delete case3 --yes && virtlvm guest delete case2 --yes")
	s.nothingLeft()
}

// createWithMedium restores a deleted guest whose installation medium was deleted with it.
func createWithMedium(s *subject) {
	const backups = "/srv/case"
	defer s.must(s.a, "rm -rf "+backups)
	s.do(s.a, `mkdir `+backups+` && truncate -s 1M /root/case.iso && printf '\1CD001' | dd of=/root/case.iso bs=32K seek=1 conv=notrunc status=none`)
	s.do(s.a, "virtlvm guest create case --cdrom /root/case.iso --size 16M"+smallGuest)
	s.do(s.a, "virtlvm backup create case --to-dir "+backups+" && virtlvm guest delete case --yes")
	s.nothingLeft()
	s.do(s.a, "virtlvm backup restore case --dir "+backups+" && virsh -q start case --paused")
	s.destroy(s.a, subjectName)
	s.do(s.a, "virtlvm guest delete case --yes")
	s.nothingLeft()
}

// nothingLeft checks that no volume or definition of the scenario's guests remains.
func (s *subject) nothingLeft() {
	s.Helper()
	assert.NotContains(s, s.must(s.a, "lvs --noheadings -o lv_name"), subjectName)
	for _, h := range s.hosts {
		assert.NotContains(s, s.must(h, "ls /etc/libvirt/qemu /var/lib/libvirt/qemu/nvram"), subjectName)
	}
}

//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// TestGuests covers features that meet, and hosts that disagree about a guest.
func TestGuests(t *testing.T) {
	var all []scenario
	for _, c := range []struct {
		name string
		run  func(*subject)
	}{
		{"stale_delete_commit", staleDeleteCommit},
		{"revert_delete_data_disk", revertDeleteDataDisk},
		{"snapshot_no", snapshotNo},
		{"backup_stale_definition", backupStaleDefinition},
		{"orphan_chain", orphanChain},
		{"reinstall_host", reinstallHost},
		{"saved_elsewhere", savedElsewhere},
		{"leftover_nvram", leftoverNVRAM},
		{"record_vg_removed", recordVGRemoved},
		{"rename_running", renameRunning},
		{"create_with_seed", createWithSeed},
		{"create_with_medium", createWithMedium},
	} {
		all = append(all, scenario{c.name, func(e *env) {
			defer e.removeGuests(subjectName)
			c.run(&subject{e})
		}, true})
	}
	run(t, all...)
}

// removeGuests removes the guests and volumes whose names have a prefix, and all records.
func (e *env) removeGuests(prefix string) {
	// A guest that restarts automatically cannot be unregistered, and the hosts would define it again.
	e.must(e.a, "systemctl start "+cluster.Units+`
for guest in $(virsh -q list --all --name | grep '^`+prefix+`'); do virtlvm ha disable $guest >/dev/null 2>&1; done
virtlvm guest unregister --all || true`)
	require.NoError(e, e.c.All(func(h *cluster.Host) error {
		_, err := h.Must(e.ctx, `each=$(virsh -q list --all --name | sed -n "/^`+prefix+`/s/.*/destroy &; undefine & --managed-save --nvram --checkpoints-metadata;/p")
[ -z "$each" ] || virsh -q "$each" 2>/dev/null
for v in $(cd /dev && ls -d vg_*/`+prefix+`* 2>/dev/null); do virtlvm volume deactivate $v || lvchange -an $v; done; true`)
		return err
	}))
	e.removeMatching("/(" + prefix + "|virtlvm-record-)")
}

// subjectName is the guest of a scenario. Its volumes are named after it and their target.
const subjectName = "case"

type subject struct{ *env }

// volume creates a raw volume whose first MiB is filled with a byte, and returns it as "vg/lv".
func (s *subject) volume(target string, fill byte) string {
	lv := subjectName + "-" + target
	s.must(s.a, fmt.Sprintf("lvcreate -qq -y -aey -L 8M -n %[1]s vg_san && qemu-io -f raw -t none -c 'write -q -P %d 0 1M' /dev/vg_san/%[1]s && lvchange -an vg_san/%[1]s", lv, fill))
	return "vg_san/" + lv
}

// disk returns the XML of a disk on a new volume.
func (s *subject) disk(target, attributes string) string {
	return fmt.Sprintf("<disk type='block' device='disk' %s><driver type='raw' cache='none'/><source dev='/dev/%s'/><target dev='%s' bus='virtio'/></disk>",
		attributes, s.volume(target, 1), target)
}

func (s *subject) defineOn(devices string, hosts ...*cluster.Host) {
	for _, h := range hosts {
		s.defineWith(h, subjectName, "", devices)
	}
}

// register defines a guest with one disk on kvm-a, and waits until its registration has reached kvm-b.
func (s *subject) register() {
	s.defineOn(s.disk("vda", ""), s.a)
	s.do(s.a, "virtlvm guest register case")
	s.await(s.b, "test -e /etc/libvirt/qemu/case.xml")
}

func (s *subject) do(h *cluster.Host, command string) {
	s.Helper()
	s.Logf("%s: %s: %s", h.Name, command, s.must(h, "{ "+command+"; } 2>&1"))
}

// try runs a command that may be refused.
func (s *subject) try(h *cluster.Host, command string) bool {
	s.Helper()
	r, err := h.Run(s.ctx, command)
	require.NoError(s, err)
	s.Logf("%s: %s: %s", h.Name, command, r.Output())
	return r.Exit == 0
}

func (s *subject) write(disk int, fill byte) {
	require.NoError(s, s.a.WriteDisk(s.ctx, subjectName, disk, fill, 0, 1<<20))
}

// reads starts the guest on kvm-a, and checks the first MiB of a disk.
func (s *subject) reads(target string, fill byte) {
	s.Helper()
	s.do(s.a, "virsh -q start case --paused")
	s.do(s.a, fmt.Sprintf(`qemu-io -r -U -t none -c 'read -P %d 0 1M' $(virsh -q domblklist case | awk '$1 == "%s" { print $2 }')`, fill, target))
}

// staleDeleteCommit deletes a snapshot on a host whose definition has missed a commit with virsh.
func staleDeleteCommit(s *subject) {
	s.defineOn(s.disk("vda", ""), s.a, s.b)
	s.do(s.a, "virtlvm snapshot create case one && virsh -q start case --paused")
	s.write(0, 2)
	s.do(s.a, bypassingGate(allowWrites("case", "/dev/vg_san/case-vda")+"virsh -q blockcommit case vda --active --pivot --wait"))
	s.write(0, 3)
	s.destroy(s.a, subjectName)
	s.try(s.b, "virtlvm snapshot delete case one")
	s.reads("vda", 3)
}

// revertDeleteDataDisk deletes the only snapshot that contains a data volume.
func revertDeleteDataDisk(s *subject) {
	s.defineOn(s.disk("vda", ""), s.a)
	data := s.volume("vdb", 2)
	s.do(s.a, "virtlvm snapshot create case one && virtlvm guest attach case "+data+" --target vdb --config && virtlvm snapshot create case two")
	s.do(s.a, "virtlvm snapshot revert case one && virtlvm snapshot delete case two")
	s.do(s.a, "virtlvm run --shared "+data+" -- qemu-io -r -f raw -t none -c 'read -P 2 0 1M' /dev/"+data)
}

// snapshotNo reverts a guest that has written to a disk with snapshot='no'.
func snapshotNo(s *subject) {
	s.defineOn(s.disk("vda", "")+s.disk("vdb", "snapshot='no'"), s.a)
	s.do(s.a, "virtlvm snapshot create case one && virsh -q start case --paused")
	s.write(1, 2)
	s.destroy(s.a, subjectName)
	s.do(s.a, "virtlvm snapshot revert case one")
	s.reads("vdb", 2)
}

// backupStaleDefinition submits a backup on a host whose definition lacks a disk with which the guest last ran.
func backupStaleDefinition(s *subject) {
	const dir = "/var/tmp/case-backups"
	first := s.disk("vda", "")
	s.defineOn(first, s.b)
	s.defineOn(first+s.disk("vdb", ""), s.a)
	for _, h := range s.hosts {
		s.must(h, "mkdir -p "+dir)
		defer s.must(h, "rm -rf "+dir)
	}
	s.do(s.a, "virsh -q 'start case --paused; destroy case'")
	s.do(s.b, "virtlvm backup create case --to-dir "+dir)
	list := "ls " + dir + "/case 2>/dev/null || true"
	require.Contains(s, s.must(s.a, list)+s.must(s.b, list), "vdb.qcow2")
}

// orphanChain makes a disk plain again after its overlay was detached and a revert brought the disk back.
func orphanChain(s *subject) {
	s.defineOn(s.disk("vda", "")+s.disk("vdb", ""), s.a)
	s.do(s.a, "virtlvm snapshot create case one")
	overlay := s.must(s.a, `virsh -q domblklist case | awk '$1 == "vdb" { print $2 }'`)
	s.do(s.a, "virtlvm guest detach case vdb --config && virtlvm snapshot revert case one")
	if !s.try(s.a, "virtlvm snapshot delete case one") {
		s.do(s.a, "virtlvm volume delete --yes "+overlay+" && virtlvm snapshot delete case one")
	} else {
		s.do(s.a, "virtlvm volume delete --yes "+overlay+" && virtlvm snapshot create case two && virtlvm snapshot delete case two")
	}
	require.NotContains(s, s.must(s.a, "virsh dumpxml case"), "<backingStore type")
	s.reads("vdb", 1)
}

func notePath() string {
	return "/var/lib/virtlvm/registry/" + cluster.Guest{Name: subjectName}.UUID() + ".json"
}

// reinstallHost gives a host an old definition of a registered guest, and no note.
func reinstallHost(s *subject) {
	const hasData = "grep -q case-vdb /etc/libvirt/qemu/case.xml"
	s.register()
	old := s.must(s.a, "virsh dumpxml --inactive case")
	s.do(s.a, "virtlvm guest attach case "+s.volume("vdb", 1)+" --config")
	s.await(s.b, hasData)
	s.must(s.a, fmt.Sprintf("systemctl stop %s && rm %s && echo %s | virsh -q define /dev/stdin && touch -d '30 days ago' /etc/libvirt/qemu/case.xml && systemctl start %[1]s",
		cluster.Units, notePath(), cluster.Quote(old)))
	s.await(s.a, hasData)
	s.must(s.b, hasData)
	s.must(s.a, "ls /var/lib/virtlvm/registry/kept/case*")
}

// savedElsewhere starts a registered guest on another host while it has a managed-save image.
func savedElsewhere(s *subject) {
	s.register()
	s.do(s.a, "virsh -q start case --paused && virsh -q managedsave case")
	s.refused(s.b, subjectName, "save", s.a.Name)
	s.do(s.a, "test -e /var/lib/libvirt/qemu/save/case.save && virsh -q start case")
	require.Contains(s, s.must(s.a, "virsh domstate --reason case"), "paused", "the guest was booted instead of resumed")
}

// leftoverNVRAM replaces a registered guest with another one of the same name.
func leftoverNVRAM(s *subject) {
	const vars = "/var/lib/libvirt/qemu/nvram/case_VARS.fd"
	for _, h := range s.hosts {
		defer s.must(h, "rm -f "+vars+"*")
	}
	s.defineWith(s.a, subjectName, "<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>"+
		"<nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>"+vars+"</nvram>", s.disk("vda", ""))
	s.must(s.a, "install -D -m 600 /usr/share/OVMF/OVMF_VARS_4M.fd "+vars+" && printf OLD-KEYS | dd of="+vars+" bs=1 seek=8192 conv=notrunc status=none")
	successor := s.must(s.a, "virsh dumpxml case | grep -v '<uuid>'")
	s.do(s.a, "virtlvm guest register case")
	s.await(s.b, "grep -q OLD-KEYS "+vars)
	s.do(s.a, "virtlvm guest unregister case && virsh -q undefine case --nvram")
	s.must(s.a, "echo "+cluster.Quote(successor)+" | virsh -q define /dev/stdin")
	s.do(s.a, "virtlvm guest register case")
	s.await(s.b, "grep -q "+s.must(s.a, "virsh -q domuuid case")+" /etc/libvirt/qemu/case.xml")
	s.pause(10 * time.Second) // kvm-b would store its files by now
	for _, h := range s.hosts {
		s.must(h, "! grep -qs OLD-KEYS "+vars)
	}
}

// recordVGRemoved recreates what vgremove leaves: no record, and a note that names a VG that is gone.
func recordVGRemoved(s *subject) {
	s.register()
	note := s.must(s.a, "cat "+notePath())
	require.Contains(s, note, `"vg":"vg_san"`)
	s.do(s.a, "virtlvm guest unregister case")
	defer s.must(s.a, "rm -f "+notePath())
	s.must(s.a, fmt.Sprintf("echo %s >%s && systemctl restart virtlvmd", cluster.Quote(strings.Replace(note, `"vg":"vg_san"`, `"vg":"vg_retired"`, 1)), notePath()))
	s.await(s.a, "virtlvm guest list --cluster")
	if !s.try(s.a, "virsh -q start case --paused") {
		s.do(s.a, "virtlvm guest unregister case && virsh -q start case --paused")
	}
}

// renameRunning renames a registered guest on a host where it only appears to be shut off.
func renameRunning(s *subject) {
	s.register()
	s.do(s.b, "virsh -q start case --paused")
	s.do(s.a, "virsh -q domrename case case-new")
	s.pause(15 * time.Second) // the daemons react
	var all api.ClusterGuests
	require.NoError(s, s.a.Ask(s.ctx, &all, "guest", "list", "--cluster"))
	require.Len(s, all.Guests, 1)
	name := all.Guests[0].Name
	s.do(s.a, "virtlvm guest migrate "+name+" --to-host "+s.a.Name)
	s.do(s.b, "virtlvm guest stop "+name+" --force")
}

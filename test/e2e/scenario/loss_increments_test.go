//go:build e2e

package scenario

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLossIncrements(t *testing.T) {
	defer withoutSecond(t)
	run(t,
		scenario{"flattened_by_a_move", withIncrements(incrementAfterFlatten), true},
		scenario{"shrunk_and_grown", withIncrements(incrementAfterShrink), true},
		scenario{"compared", withIncrements(incrementCompared), true},
		scenario{"compared_with_io_thread", incrementWithThread, true},
		scenario{"compared_encrypted", incrementEncrypted, true},
		scenario{"resumed_erasure", resumedErasure, true},
	)
}

const (
	incrementsDir    = "/srv/increments"
	incrementsBackup = "virtlvm backup create increments --to-dir " + incrementsDir
	incrementsDisk   = "/dev/vg_san/increments-vda"
	incrementsRun    = "virtlvm run --guest increments -- "
	latestIncrement  = "$(ls " + incrementsDir + "/increments/*.qcow2 | tail -1)"
)

// withIncrements gives a scenario a stopped guest on A that has data at 20 MiB, and one backup.
func withIncrements(steps func(*env)) func(*env) {
	return func(e *env) {
		defer e.must(e.a, "rm -rf "+incrementsDir)
		defer e.removeGuests("increments")
		e.must(e.a, fmt.Sprintf(`mkdir -m 755 %s && truncate -s 32M %[1]s/image && qemu-io -f raw -c 'write -P 1 20M 1M' %[1]s/image &&
			virtlvm guest create increments --image %[1]s/image --vg vg_san --memory 64M --network none`, incrementsDir))
		e.step(e.a, incrementsBackup)
		steps(e)
	}
}

// incrementAfterFlatten loses the lower part of the bitmap, in a volume that has the name of the original.
func incrementAfterFlatten(e *env) {
	e.second()
	e.must(e.a, incrementsRun+"qemu-io -f qcow2 -c 'write -P 2 1M 1M' "+incrementsDisk+" && virsh start increments")
	e.must(e.a, "virsh snapshot-create-as increments --disk-only --no-metadata --diskspec vda,file="+incrementsDir+"/increments-vda.qcow2")
	e.step(e.a, "virtlvm guest stop increments --force && virtlvm guest move increments --to-vg vg_two --disk vda --with-backing")
	require.NotContains(e, e.step(e.a, incrementsBackup), "missed")
	e.must(e.a, "qemu-io -r -c 'read -P 2 1M 1M' -c 'read -P 1 20M 1M' "+latestIncrement)
}

// incrementAfterShrink activates the volume with LVM, because a write through 'virtlvm run' is reason enough for a comparison.
func incrementAfterShrink(e *env) {
	e.must(e.a, "lvchange -aey vg_san/increments-vda")
	e.must(e.a, "qemu-img resize -f qcow2 --shrink "+incrementsDisk+" 8M && lvchange -an vg_san/increments-vda")
	e.must(e.a, "virtlvm volume resize vg_san/increments-vda --size 32M")
	require.Contains(e, e.step(e.a, incrementsBackup), "1.00 MiB of missed changes")
	e.must(e.a, incrementsRun+"qemu-img compare "+incrementsDisk+" "+latestIncrement)
	require.NotContains(e, e.step(e.a, incrementsBackup+" --compare"), "missed")
}

// unrecordedWrite returns the commands that write to an image at 1 MiB, and clear its bitmap.
func unrecordedWrite(prefix, image string) string {
	return fmt.Sprintf(`%[1]sqemu-io -f qcow2 -c 'write -P 2 1M 1M' %[2]s &&
		%[1]sqemu-img bitmap --clear %[2]s "$(%[1]sqemu-img info %[2]s | grep -o 'virtlvm-2.*')"`, prefix, image)
}

func incrementCompared(e *env) {
	const await = "timeout 300 sh -c '%s virtlvm status | grep \"have missed changes\"; do sleep 1; done'"
	e.must(e.a, unrecordedWrite(incrementsRun, incrementsDisk)+" && virsh start --paused increments")
	require.NoError(e, e.a.WriteDisk(e.ctx, "increments", 0, 3, 4<<20, 2<<20))
	require.Contains(e, e.step(e.b, incrementsBackup+" --compare"), "1.00 MiB of missed changes")
	e.must(e.a, "qemu-io -r -c 'read -P 2 1M 1M' -c 'read -P 3 4M 2M' "+latestIncrement)
	e.step(e.a, fmt.Sprintf(await, "until"))
	require.NotContains(e, e.step(e.a, incrementsBackup+" --compare"), "missed")
	e.must(e.a, fmt.Sprintf(await, "while"))
}

// incrementWithThread covers the guests whose QEMU pushes its backups, as that of Debian 12 does.
func incrementWithThread(e *env) {
	const (
		backup = "virtlvm backup create pushing --to-dir " + threadedDir
		write  = `virsh qemu-monitor-command pushing --hmp 'qemu-io -d scsi0-0-0-0 "write -P %d %[1]dM 2M"'`
		latest = "$(ls " + threadedDir + "/pushing/*.qcow2 | tail -1)"
	)
	defer e.must(e.a, "rm -rf "+threadedDir)
	defer e.removeGuests("pushing")
	e.must(e.a, "mkdir -p -m 755 "+threadedDir+" && virtlvm volume create vg_san/pushing --size 32M --format qcow2")
	e.startThreadedWith("pushing", "block", "dev='/dev/vg_san/pushing'")
	e.step(e.a, fmt.Sprintf(write, 20)+" && "+backup+" && virsh destroy --graceful pushing")
	e.must(e.a, unrecordedWrite("virtlvm run vg_san/pushing -- ", "/dev/vg_san/pushing"))
	e.must(e.a, "virsh start --paused pushing && "+fmt.Sprintf(write, 4))
	require.Contains(e, e.step(e.a, backup+" --compare"), "1.00 MiB of missed changes")
	require.NotContains(e, e.step(e.a, backup), "compared")
	e.must(e.a, "virsh blockresize pushing sda 8M && virsh blockresize pushing sda 32M")
	require.Contains(e, e.step(e.a, backup), "2.00 MiB of missed changes")
	e.must(e.a, "qemu-io -r -c 'read -P 2 1M 1M' -c 'read -P 4 4M 2M' -c 'read -P 0 20M 2M' "+latest)
	require.NotContains(e, e.step(e.a, backup+" --compare"), "missed")
}

func incrementEncrypted(e *env) {
	const (
		secret = "5d0c7a52-6f0e-4f0b-9d57-0c3a1e6b7f41"
		volume = "vg_san/increments"
		file   = "/dev/" + volume
		key    = " --object secret,id=key,data=word "
		image  = key + "--image-opts driver=qcow2,encrypt.key-secret=key,file.filename=" + file
	)
	defer e.must(e.a, "virsh secret-undefine "+secret+"; rm -rf "+incrementsDir)
	defer e.removeGuests("increments")
	e.must(e.a, fmt.Sprintf(`echo '<secret><uuid>%s</uuid></secret>' | virsh secret-define /dev/stdin &&
		virsh secret-set-value %[1]s --base64 "$(printf word | base64)" && mkdir -m 755 %s`, secret, incrementsDir))
	create := "qemu-img create -f qcow2 -o encrypt.format=luks,encrypt.key-secret=key,encrypt.iter-time=10" + key + file + " 32M"
	e.must(e.a, "lvcreate -qq -y -aey -L 64M -n increments vg_san")
	e.must(e.a, untilCalibrated(create)+"; qemu-io -c 'write -P 1 20M 1M'"+image+" && lvchange -an "+volume)
	e.defineWith(e.a, "increments", "", fmt.Sprintf(`<disk type='block'><driver type='qcow2' cache='none'/><source dev='%s'>
		<encryption format='luks'><secret type='passphrase' uuid='%s'/></encryption></source><target dev='vda'/></disk>`, file, secret))
	e.step(e.a, incrementsBackup)
	e.must(e.a, "lvchange -aey "+volume+" && qemu-io -c 'write -P 2 1M 1M'"+image)
	e.must(e.a, "qemu-img bitmap --clear"+image+" $(qemu-img info "+file+" | grep -o 'virtlvm-2.*') && lvchange -an "+volume)
	e.must(e.a, "virsh start --paused increments")
	require.NotContains(e, e.step(e.a, incrementsBackup), "compared")
	require.Contains(e, e.step(e.a, incrementsBackup+" --compare"), "1.00 MiB of missed changes")
	e.must(e.a, "virsh destroy --graceful increments")
	require.Contains(e, e.step(e.a, incrementsBackup+" --compare")+"\n", "because that was requested\n")
}

// resumedErasure erases a volume that is full of data, although its tags say that half of it is zeroed.
func resumedErasure(e *env) {
	defer e.removeGuests("rewritten")
	v := e.old("rewritten", "16M")
	e.must(e.a, "lvchange --addtag virtlvm.incomplete=gone-1 --addtag virtlvm.erased=gone-1:8388608 "+v.Full())
	require.Contains(e, e.step(e.b, "virtlvm volume erase --yes "+v.Full()), "resuming at 8.00 MiB")
	e.must(e.b, "virtlvm run "+v.Full()+" -- qemu-io -r -t none -f raw -c 'read -P 0 0 16M' "+v.Path())
}

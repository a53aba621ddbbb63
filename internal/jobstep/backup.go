package jobstep

import (
	"strings"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
)

// backupName is $0 of backupScript.
const backupName = "virtlvm-backup"

// FrozenWord is what backupScript prints where the guest's file systems were frozen when the
// backup began.
const FrozenWord = "frozen"

// ThawedWord is what backupScript prints when it has thawed them.
const ThawedWord = "thawed"

// backupScript lets libvirt copy a disk of a running guest as it is at the moment when the
// backup begins, and waits for its end. With freeze the guest agent freezes the file systems
// for that moment; as long as they are not thawed that is tried again. Only a
// backup that libvirt calls completed is one. A signal aborts it.
const backupScript = `uuid=$1 xml=$2 freeze=$3
virsh() { command virsh -c qemu:///system "$@"; }
stopped= frozen= lost=0
trap 'stopped=143' TERM HUP
trap 'stopped=130' INT
thaw() { # one try for each argument
	for n; do
		[ -n "$frozen" ] || return 0
		if timeout 60 virsh -c qemu:///system domfsthaw "$uuid" >&2; then frozen=; echo thawed; return 0; fi
		sleep 1
	done
}
if [ "$freeze" = 1 ]; then
	frozen=1
	if timeout 60 virsh -c qemu:///system domfsfreeze "$uuid" >&2; then echo frozen; fi
fi
code=143
if [ -z "$stopped" ]; then
	printf '%s\n' "$xml" | virsh backup-begin "$uuid" --backupxml /dev/stdin --reuse-external >&2
	code=$?
fi
thaw 1 2 3 4 5
[ -z "$frozen" ] || echo "cannot thaw the file systems of the guest: run 'virsh domfsthaw $uuid'" >&2
[ "$code" = 0 ] || exit "$code"
while :; do
	job=$(virsh domjobinfo "$uuid" 2>&1)
	case $job in
	*Operation:*Backup*)
		lost=0
		if [ -n "$stopped" ]; then virsh domjobabort "$uuid" >&2; fi ;;
	*'Job type:'*) break ;;
	*'not running'* | *'failed to get domain'*)
		echo "the guest ended before the backup had" >&2
		exit 1 ;;
	*)
		lost=$((lost + 1))
		if [ "$lost" -gt 300 ]; then
			echo "$job" >&2
			exit 1
		fi ;;
	esac
	thaw 1 2>/dev/null
	sleep 1
done
[ -z "$stopped" ] || exit "$stopped"
job=$(virsh domjobinfo "$uuid" --completed --keep-completed 2>&1)
case $job in
*'Job type:'*Completed*Operation:*Backup*) exit 0 ;;
*'Job type:'*None*) echo "libvirt does not know any more how the backup has ended" >&2 ;;
*) echo "the backup has failed:" $job >&2 ;;
esac
exit 1`

// BackupStep is the command line of a backup.
func BackupStep(uuid, doc string, freeze bool) []string {
	word := "0"
	if freeze {
		word = "1"
	}
	return []string{"sh", "-c", backupScript, backupName, uuid, doc, word}
}

// BackupXML describes a full backup of one disk into an existing image. libvirt writes clear text unless the target
// has an <encryption> element of its own, and for a raw target it does not supply the default engine.
func BackupXML(target, to, format string, e api.Encryption) (string, error) {
	dst := &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: to}}
	if strings.HasPrefix(to, "/dev/") {
		dst = &libvirtxml.DomainDiskSource{Block: &libvirtxml.DomainDiskSourceBlock{Dev: to}}
	}
	if e.Format != "" {
		dst.Encryption = &libvirtxml.DomainDiskEncryption{Format: e.Format, Engine: "qemu", Secrets: []libvirtxml.DomainDiskSecret{{Type: "passphrase", UUID: e.UUID, Usage: e.Usage}}}
	}
	disk := libvirtxml.DomainBackupPushDisk{Name: target, Backup: "yes", Driver: &libvirtxml.DomainBackupDiskDriver{Type: format}, Target: dst}
	backup := libvirtxml.DomainBackup{Push: &libvirtxml.DomainBackupPush{Disks: &libvirtxml.DomainBackupPushDisks{Disks: []libvirtxml.DomainBackupPushDisk{disk}}}}
	return backup.Marshal()
}

//go:build e2e

package scenario

import (
	"encoding/json"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// layoutDisks creates several systems with one boot of the appliance. Each but that on vdd and vde has one disk.
//
//	vda  SUSE: the root is the default subvolume, among snapper's snapshots
//	vdb  Ubuntu: the root is the subvolume that its fstab names, beside a snapshot by timeshift
//	vdc  CoreOS: two deployments, and a separate /boot
//	vdd  Enterprise Linux on 4096-byte sectors: LVM, swap, and a separate /boot, /usr and /var
//	vde  the rest of that VG, with /srv
//	vdf  one of the two members of a RAID 0 and the header of BitLocker, behind an EFI partition
const layoutDisks = `truncate -s 160M vda vdb vdc vdd vde vdf gone
system() { echo "mkdir-p $1/etc
mkdir-p $1/home
ln-s usr/bin $1/bin
write $1/etc/fstab \"$2\"
write $1/etc/name \"$3\\n\""; }
os=/ostree/deploy/os
cat >script <<END
add vda format:raw
add vdb format:raw
add vdc format:raw
add vdd format:raw blocksize:4096
add vde format:raw blocksize:4096
add vdf format:raw
add gone format:raw
run
mkfs btrfs /dev/sda label:suse
mount /dev/sda /
btrfs-subvolume-create /home
write /home/note "at home\n"
btrfs-subvolume-create /@
$(system /@ 'LABEL=suse / btrfs defaults\nLABEL=suse /home btrfs subvolid=256\n' old)
btrfs-subvolume-create /@/.snapshots
btrfs-subvolume-snapshot /@ /@/.snapshots/1
btrfs-subvolume-snapshot /@ /@/.snapshots/2 ro:true
write /@/.snapshots/1/etc/name "suse\n"
btrfs-subvolume-set-default 259 /
umount-all
mkfs btrfs /dev/sdb label:ubuntu
mount /dev/sdb /
btrfs-subvolume-create /@home
write /@home/note "at home\n"
btrfs-subvolume-create /@
$(system /@ 'LABEL=ubuntu / btrfs subvol=@\nLABEL=ubuntu /home btrfs subvol=@home\n' old)
mkdir /timeshift-btrfs
btrfs-subvolume-snapshot /@ /timeshift-btrfs/@
write /@/etc/name "ubuntu\n"
umount-all
part-init /dev/sdc gpt
part-add /dev/sdc p 2048 65535
part-add /dev/sdc p 65536 -2048
mkfs ext4 /dev/sdc1
mkfs ext4 /dev/sdc2
mount /dev/sdc1 /
mkdir-p /loader.0/entries
ln-s loader.0 /loader
write /loader/entries/ostree-1.conf "version 1\noptions ostree=/ostree/boot.0/os/a/1\n"
write /loader/entries/ostree-2.conf "version 2\noptions ostree=/ostree/boot.0/os/a/0\n"
umount-all
mount /dev/sdc2 /
$(system $os/deploy/a.0 '' old; system $os/deploy/b.0 '' coreos)
rmdir $os/deploy/b.0/home
ln-s var/home $os/deploy/b.0/home
mkdir-p $os/var/home
write $os/var/home/note "at home\n"
mkdir-p /ostree/boot.0/os/a
ln-s ../../../deploy/os/deploy/b.0 /ostree/boot.0/os/a/0
ln-s ../../../deploy/os/deploy/a.0 /ostree/boot.0/os/a/1
umount-all
part-init /dev/sdd gpt
part-add /dev/sdd p 256 8191
part-add /dev/sdd p 8192 -256
part-set-gpt-guid /dev/sdd 1 0b0b0b0b-1111-4222-8333-444444444444
pvcreate /dev/sdd2
pvcreate /dev/sde
vgcreate el /dev/sdd2
lvcreate root el 32
lvcreate usr el 32
lvcreate var el 32
lvcreate swap el 8
# The appliance may name the disks in another order, and a shell gets no translation.
debug sh "pv=\$(lvm pvs --noheadings -o pv_name -S pv_in_use=0); lvm vgextend el \$pv && lvm lvcreate -y -n srv -L 32M el \$pv"
debug sh "udevadm settle"
mkswap /dev/el/swap
mkfs ext4 /dev/el/root
mount /dev/el/root /
$(system '' '/dev/mapper/el-root / ext4\nPARTUUID=0b0b0b0b-1111-4222-8333-444444444444 /boot ext4\n/dev/el/usr /usr ext4\n'\
'LABEL=var /var ext4\n/dev/mapper/el-srv /srv ext4\n/dev/mapper/el-swap none swap\n' el)
$(for m in sdd1:boot el/usr:usr el/var:var el/srv:srv; do d=${m#*:}; echo "mkfs ext4 /dev/${m%:*} label:$d
mkdir /$d
mount /dev/${m%:*} /$d
write /$d/note \"$d\\n\""; done)
umount-all
part-init /dev/sdf gpt
part-add /dev/sdf p 2048 32767
part-add /dev/sdf p 32768 65535
part-add /dev/sdf p 65536 98303
mkfs vfat /dev/sdf1
md-create half "/dev/sdf2 /dev/sdg" level:raid0
END
LIBGUESTFS_BACKEND=direct guestfish <script
printf '\xeb\x52\x90-FVE-FS-' | dd of=vdf bs=512 seek=65536 conv=notrunc status=none`

// filesOfLayouts reads the default layouts of the large distributions, on a host whose kernel only root can read.
func filesOfLayouts(e *env) {
	defer e.prepareFiles()()
	e.must(e.a, inFilesDir+layoutDisks)
	e.must(e.a, "chmod 600 /boot/vmlinuz-*; rm -rf /var/cache/virtlvm-files")
	defer e.must(e.a, "chmod 644 /boot/vmlinuz-*")
	backUp := func(targets ...string) {
		var disks string
		for _, target := range targets {
			disk := fileDisk(target, "raw", "")
			if target == "vdd" || target == "vde" {
				disk = strings.Replace(disk, "</disk>", "<blockio logical_block_size='4096' physical_block_size='4096'/></disk>", 1)
			}
			disks += disk
		}
		e.removeGuests("files")
		e.defineWith(e.a, "files", "", disks)
		e.step(e.a, inFilesDir+"rm -rf share/*; "+filesBackup)
	}
	extract := func(arguments string) string {
		return e.step(e.a, inFilesDir+"virtlvm backup extract files "+arguments+" --to-file - | tar -xO | xargs")
	}

	backUp("vda", "vdb", "vdc", "vdf")
	for target, name := range map[string]string{"vda": "suse", "vdb": "ubuntu", "vdc": "coreos"} {
		assert.Equal(e, name+" at home", extract("/etc/name /home/note --disk "+target))
	}
	refusal := e.step(e.a, "! virtlvm backup files files --disk vdf 2>&1")
	assert.Contains(e, refusal, "/dev/sda2 belongs to a RAID array")
	assert.Contains(e, refusal, "/dev/sda3 is encrypted with BitLocker")

	backUp("vdd", "vde")
	assert.Equal(e, "el boot usr var srv", extract("/etc/name /boot/note /usr/note /var/note /srv/note"))

	var opened api.FilesSession
	answer := e.step(e.a, filesRequest(api.RouteFilesOpen, api.FilesOpenRequest{Guest: "files", Disk: "vdd"}))
	require.NoError(e, json.Unmarshal([]byte(answer), &opened))
	list := func(dir api.GuestPath) string {
		return filesRequest(api.RouteFilesList, api.FilesListRequest{Session: opened.Session, Path: dir})
	}
	assert.Contains(e, e.step(e.a, list("/var")), "/var/note")
	e.failsInFilesDir(list("/srv"), "/dev/el/srv lacks a physical volume")
	e.step(e.a, filesRequest(api.RouteFilesClose, api.FilesSessionRequest{Session: opened.Session}))
	e.awaitNoSession()
}

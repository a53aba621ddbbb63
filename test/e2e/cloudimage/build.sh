#!/bin/bash
# build.sh - builds a Debian cloud image from packages and prints its directory.
#
#   debian.qcow2  a whole disk that boots with BIOS or UEFI, also with Secure Boot
#   debian.ova    the same disk in an appliance with VMware's devices
#   packages.txt  what is installed, with versions
#
# The directory is named by a hash of this recipe. Environment: MIRROR, XDG_CACHE_HOME.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source-path=SCRIPTDIR source=../image/cache.sh
. "$here/../image/cache.sh"

# In MiB. The root partition is the last, so that it can grow. debian.ovf and linuxguest_test.go repeat these figures.
ROOT_START=9 DISK_SIZE=1024
# For the devices of new and imported guests.
MODULES=(virtio_{pci,blk,scsi,net,console} ahci ata_piix sym53c8xx mptsas vmw_pvscsi sd_mod e1000 e1000e vmxnet3
    crc32c_generic ext4 button evdev)

hash=$(cd "$here" && find . ../image/cache.sh -type f | LC_ALL=C sort | xargs sha256sum | sha256sum | cut -c1-16)
begin_image "cloud-$hash" sfdisk:fdisk mformat:mtools qemu-img:qemu-utils cpio:cpio xz:xz-utils

# The generic kernel has the drivers for VMware's devices. Most of its other modules are left out.
unused=()
for dir in sound net/{wireless,mac80211,bluetooth} drivers/{gpu,media,iio,infiniband,staging,usb,comedi,net/wireless}; do
    unused+=("--dpkgopt=path-exclude=/usr/lib/modules/*/kernel/$dir/*")
done
bootstrap trixie "$(grep -v '^#' "$here/packages" | paste -sd,)" "${unused[@]}" \
    --dpkgopt='path-exclude=/etc/kernel/postinst.d/*'

say "configuration"
cp -r --remove-destination "$here/files/." "$root"
ln -s /bin/busybox "$root/usr/local/sbin/init"
install -D "$root/usr/sbin/shutdown" "$root/etc/acpi/PWRF/00000080" # where acpid looks
# Each guest gets its own identity, and none of this machine's settings.
echo localhost >"$root/etc/hostname"
rm -rf "$root"/etc/ssh/ssh_host_* "$root"/etc/resolv.conf "$root"/etc/apt/{sources.list,apt.conf.d/99mmdebstrap}

say "initramfs"
rm -f "$root"/boot/initrd.img-* # unused, but virt-v2v would try to rebuild it
kernel=$(ls "$root/usr/lib/modules")
mkdir -p "$tmp"/initramfs/{bin,proc,sys,dev,new,lib/modules/"$kernel"}
cp "$here/init" "$tmp/initramfs/"
cp "$root/usr/bin/busybox" "$tmp/initramfs/bin/"
chroot "$root" modprobe -S "$kernel" --show-depends -a "${MODULES[@]}" | awk '$1 == "insmod" { print $2 }' | sort -u |
    while read -r module; do
        xz -dc "$root$module" >"$tmp/initramfs/lib/modules/$kernel/$(basename "$module" .xz)"
    done
"$tmp/initramfs/bin/busybox" depmod -b "$tmp/initramfs" "$kernel"
(cd "$tmp/initramfs" && find . | cpio -o -H newc --quiet | gzip -1) >"$root/boot/initrd.img"

say "disk"
disk=$tmp/disk.raw
truncate -s "${DISK_SIZE}M" "$disk"
printf 'start=1MiB, size=%dMiB, type=uefi\nstart=%dMiB, type=linux, bootable\n' $((ROOT_START - 1)) $ROOT_START | sfdisk -q "$disk"
mke2fs -q -t ext4 -L root -d "$root" -E offset=$((ROOT_START << 20)) "$disk" $((DISK_SIZE - ROOT_START))M >&2

# BIOS: GRUB's boot sector loads the core image from the sectors that follow it.
chroot "$root" grub-mkimage -O i386-pc -p '(,msdos2)/boot/grub' biosdisk part_msdos ext2 normal linux >"$tmp/core.img"
dd if="$root/usr/lib/grub/i386-pc/boot.img" of="$disk" bs=440 count=1 conv=notrunc status=none
dd if="$tmp/core.img" of="$disk" bs=512 seek=1 conv=notrunc status=none

# UEFI: shim, at the path for removable media, needs no boot entry in the NVRAM.
mkdir -p "$tmp"/EFI/{BOOT,debian}
cp "$root/usr/lib/shim/shimx64.efi.signed" "$tmp/EFI/BOOT/BOOTX64.EFI"
cp "$root/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" "$tmp/EFI/BOOT/grubx64.efi"
printf 'search --label --set root\nconfigfile /boot/grub/grub.cfg\n' >"$tmp/EFI/debian/grub.cfg"
mformat -i "$disk@@1M" -T $(((ROOT_START - 1) << 11)) ::
mcopy -i "$disk@@1M" -s "$tmp/EFI" ::
qemu-img convert -f raw -O qcow2 "$disk" "$out/debian.qcow2"

say "appliance"
cd "$tmp"
qemu-img convert -f raw -O vmdk -o subformat=streamOptimized,adapter_type=lsilogic "$disk" debian-disk1.vmdk
sed "s/@SIZE@/$(stat -c %s debian-disk1.vmdk)/" "$here/debian.ovf" >debian.ovf
sha256sum --tag debian.ovf debian-disk1.vmdk | sed 's/ (/(/; s/) =/)=/' >debian.mf
tar --format=ustar -cf "$out/debian.ova" debian.ovf debian.mf debian-disk1.vmdk
finish_image

#!/bin/bash
# build.sh - builds the image of the test hosts and prints its directory.
#
#   base.ext4    raw root file system; never written to, every host runs on an overlay
#   vmlinuz      Debian's cloud kernel
#   initrd.img   busybox; loads virtio, gives the host its identity, switches root
#   id_e2e       ssh key of root on both hosts
#   emulator/    the QEMU of that Debian, which runs on this machine
#   uml/         User-Mode Linux, for PROFILE=uml
#   packages.txt what is installed, with versions
#
# Everything comes from Debian packages. The folder is named by a hash of this recipe, so
# an image is built once and again only when the recipe changes. Environment: SUITE
# (trixie, bookworm or testing), PROFILE, MIRROR, XDG_CACHE_HOME, and LINUX_GUESTS=1 for the tools of the linux suite.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
export SUITE=${SUITE:-trixie}
SIZE=3G # of the root file system; the file is sparse

# shellcheck source-path=SCRIPTDIR source=cache.sh
. "$here/cache.sh"
# shellcheck source-path=SCRIPTDIR source=rootfs.sh
. "$here/rootfs.sh"
# shellcheck source-path=SCRIPTDIR source=emulator.sh
. "$here/emulator.sh"
# shellcheck source-path=SCRIPTDIR source=uml.sh
. "$here/uml.sh"

if [[ $SUITE == bookworm && ${PROFILE:-} == *selinux* ]]; then
    echo "build.sh: the profile selinux needs Debian 13 or later" >&2
    exit 2
fi

export KERNEL=linux-image-cloud-amd64
tools=(cpio:cpio ssh-keygen:openssh-client xz:xz-utils dpkg-deb:dpkg)
case ${PROFILE:-} in
'') variant= ;;
container) variant=${LINUX_GUESTS:+linux} ;;
uml) variant=linux tools+=(patchelf:patchelf) SIZE=12G ;; # with room for disk images and backups
*) variant=profile KERNEL=linux-image-amd64 ;;            # the cloud kernel has no dlm
esac
packages=$(awk -v suite="$SUITE" -v variant="$variant" '/^#/ || !NF { next }
    NF == 1 || $2 == variant || $2 == suite || ($2 ~ /^!/ && $2 != "!" suite) { print $1 }' "$here/packages" | paste -sd,)

# The recipe: every file of this folder, the suite and the resulting package list.
hash=$({
    cd "$here" && sha256sum -- * && echo "$SUITE $SIZE $packages"
} | sha256sum | cut -c1-16)
begin_image "$SUITE-$hash" "${tools[@]}"
mkdir "$tmp/debs"

# The kernel and busybox are fetched with the new system's own apt, whatever this machine
# runs. They are unpacked rather than installed: a kernel's postinst wants initramfs-tools.
cat >"$tmp/fetch" <<'F'
set -e
export APT_CONFIG="${MMDEBSTRAP_APT_CONFIG:-$APT_CONFIG}"
cd "$2"
kernel=$(apt-cache depends "$KERNEL" | awk '/Depends: linux-image-/ { print $2; exit }')
# Since Debian 14, the image package only depends on those with the files.
parts=$(apt-cache depends "$kernel" | awk '/Depends: linux-(binary|modules|base)-[0-9]/ { print $2 }')
apt-get download -qq "$kernel" $parts busybox-static
F
bootstrap "$SUITE" "$packages" --customize-hook="sh $tmp/fetch \"\$1\" $tmp/debs"
mkdir "$tmp/k" "$tmp/b"
for deb in "$tmp"/debs/linux-*.deb; do dpkg-deb -x "$deb" "$tmp/k"; done
dpkg-deb -x "$tmp"/debs/busybox-static_*.deb "$tmp/b"
kver=$(find "$tmp/k" -path '*/lib/modules/*' -prune -printf '%f')
cp "$(find "$tmp/k" -type f -name 'vmlinuz*' -print -quit)" "$out/vmlinuz"
# Since Debian 13 the package carries its modules under /usr.
for d in "$tmp/k/lib/modules" "$tmp/k/usr/lib/modules"; do
    if [ -d "$d" ]; then cp -a "$d" "$root/usr/lib/"; fi
done
chroot "$root" depmod "$kver"

say "configuration"
ssh-keygen -q -t ed25519 -N '' -C virtlvm-e2e -f "$out/id_e2e"
configure_root "$root" "$out/id_e2e"
if [ "${PROFILE:-}" = uml ]; then
    fetch_uml "$tmp/uml"
    configure_uml "$root" "$tmp/uml"
    take_uml "$tmp/uml" "$out/uml" "$image/uml"
fi
# libguestfs boots its appliance with the kernel in /boot.
[ "$variant" != linux ] || install -D -m 644 "$out/vmlinuz" "$root/boot/vmlinuz-$kver"
say "initramfs for kernel $kver"
make_initrd "$root" "$kver" "$here/init" "$(find "$tmp/b" -path '*bin/busybox' -type f)" "$tmp/ird" "$out/initrd.img"
take_emulator "$root" "$out/emulator"
[ "$variant" != profile ] || take_programs "$root" "$out/emulator" /usr/sbin/tgtd /usr/sbin/tgtadm /usr/bin/nc.openbsd
# SELinux labels have no effect unless the profile enables it. The setfiles of Debian 12 does not work in a chroot.
[[ $variant != profile || $SUITE == bookworm ]] || chroot "$root" setfiles -m -F /etc/selinux/default/contexts/files/file_contexts / >&2
say "file system"
mke2fs -q -t ext4 -L root -d "$root" "$out/base.ext4" "$SIZE" >&2
chmod 444 "$out/base.ext4"
finish_image

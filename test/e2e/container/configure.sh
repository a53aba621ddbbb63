#!/bin/bash
# configure.sh DIR ID NAME KEY - adapts the host image in the current directory to a container host, at its first boot.
# docs/development/testing.md lists the differences.
set -euo pipefail
dir=$1 id=$2 name=$3 key=$4
units=etc/systemd/system

mkdir san mnt/shared old-root
ln -s san/luns luns # where the fake LVM reports the contents of inactive volumes
echo "$name" >etc/hostname
: >etc/fstab
printf 'local {\n\thost_id = %s\n}\n' "$id" >etc/lvm/lvmlocal.conf

# Each image has its own SSH keys, and a cluster can have two images. KEY replaces them.
install -m 600 "$key" root/.ssh/id_ed25519
install -m 600 "$key" etc/ssh/ssh_host_ed25519_key
install -m 644 "$key.pub" etc/ssh/ssh_host_ed25519_key.pub
install -m 600 "$key.pub" root/.ssh/authorized_keys
sed -i "s| .*| $(cut -d' ' -f1,2 "$key.pub")|" root/.ssh/known_hosts

# These would act on the machine's kernel or devices.
for unit in systemd-udevd{.service,-control.socket,-kernel.socket,-varlink.socket} systemd-udev-{trigger,settle}.service \
    systemd-{modules-load,sysctl,binfmt,remount-fs,random-seed,timesyncd}.service systemd-journald-audit.socket \
    proc-sys-fs-binfmt_misc.{auto,}mount sys-kernel-{config,debug,tracing}.mount sys-fs-fuse-connections.mount dev-hugepages.mount \
    {lvm2-monitor,blk-availability,apparmor,console-getty}.service getty.target {dm-event,lvm2-lvmpolld}.socket; do
    ln -sf /dev/null "$units/$unit"
done
mkdir -p etc/systemd/journald.conf.d
printf '[Journal]\nReadKMsg=no\nAudit=\n' >etc/systemd/journald.conf.d/e2e.conf
# systemd 252 mounts a new /proc for a sandboxed service, with the machine's boot ID and writable settings.
mkdir "$units/virtlvmd.service.d"
printf '[Service]\nBindReadOnlyPaths=/proc/sys\n' >"$units/virtlvmd.service.d/e2e.conf"

# libguestfs builds its appliance from the host's files, and needs the real programs there. It follows dpkg's diversions.
if [ -e usr/bin/supermin ]; then
    grep -hE '/sbin/(lvm|dmsetup)$' var/lib/dpkg/info/{lvm2,dmsetup}.list |
        xargs -n 1 chroot . dpkg-divert --quiet --package sanfake --rename
fi
# LVM's other commands are links to lvm, so they fail instead of scanning the machine's disks.
install "$dir/sanfake" usr/sbin/sanfake
for tool in lvm lvmlockctl sanlock dmsetup wdmd; do
    ln -sf sanfake "usr/sbin/$tool"
done
# service NAME LINE... replaces a service of the image.
service() {
    rm -rf "$units/$1.service" "$units/$1.service.d"
    printf '%s\n' '[Install]' WantedBy=multi-user.target '[Service]' "${@:2}" >"$units/$1.service"
    ln -sf "../$1.service" "$units/multi-user.target.wants/"
}
service wdmd 'ExecStart=/usr/sbin/wdmd watchdog'
service sanlock Type=oneshot RemainAfterExit=yes ExecStart=/bin/true '[Unit]' After=wdmd.service
service lvmlockd Type=oneshot RemainAfterExit=yes 'ExecStart=/usr/sbin/sanfake lockd-adopt' 'ExecStop=/usr/sbin/sanfake lockd-stop'
# Without cgroup controllers, libvirt creates no scopes for its guests. This ends the guests at shutdown when theirs would.
service guest-scopes Type=oneshot RemainAfterExit=yes ExecStart=/bin/true 'ExecStop=-/usr/bin/pkill --uid libvirt-qemu' \
    '[Unit]' 'After=libvirtd.service virtqemud.service' Before=virt-guest-shutdown.target

# As on Enterprise Linux, libvirtd is installed but disabled, and only virtqemud starts at boot.
if [ -d "$dir/modular-$name" ]; then
    cp -r "$dir/modular-$name"/. .
    find "$units" -name 'libvirtd*' -type l -delete
    (cd "$dir/modular-$name/usr/lib/systemd/system" && echo virtqemud.service ./*.socket | sed 's,\./,,g') |
        xargs chroot . systemctl enable --quiet
fi

# libvirt's NAT network, with the subnet in which the scenarios look for guests.
sed -i 's/192\.168\.122\./10.78.0./g' etc/libvirt/qemu/networks/default.xml
mkdir -p etc/libvirt/qemu/networks/autostart
ln -sf ../default.xml etc/libvirt/qemu/networks/autostart/

echo "0000000000000000000000000000e2e$id" >etc/machine-id

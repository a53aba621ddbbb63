# shellcheck shell=bash
# Adapts the host image to User-Mode Linux. Sourced by build.sh.

# fetch_uml DIR unpacks User-Mode Linux and its libraries from Debian testing. Version 6.12, which Debian 13 has, panics
# on processors with AMX.
fetch_uml() {
    debian testing "$1" --variant=extract --include=base-files,user-mode-linux
}

# configure_uml ROOT UML installs the modules from the directory UML, and prepares the host for guests with an operating system.
configure_uml() {
    local root=$1 uml=$2 version
    version=$(ls "$uml/usr/lib/uml/modules")
    mv "$uml/usr/lib/uml/modules/$version" "$root/usr/lib/modules/"
    chroot "$root" depmod "$version"
    sed -i 's,/dev/vd,/dev/ubd,' "$root/etc/fstab" "$root/etc/lvm/lvm.conf"
    ln -sf /dev/null "$root/etc/systemd/system/getty.target"
    # A guest competes with sanlock for the host's only processor, so keep the default I/O timeout.
    rm "$root/etc/systemd/system/lvmlockd.service.d/e2e.conf"

    # Each host serves the same subnet, so it can reach a guest that has migrated to it. Nothing is routed.
    cat >"$root/etc/libvirt/qemu/networks/default.xml" <<'X'
<network>
  <name>default</name>
  <forward mode='open'/>
  <bridge name='virbr0' stp='off'/>
  <mac address='52:54:00:e2:e2:01'/>
  <dns enable='no'/>
  <ip address='10.78.0.1' prefix='24'><dhcp><range start='10.78.0.2' end='10.78.0.254'/></dhcp></ip>
</network>
X
    mkdir -p "$root/etc/libvirt/qemu/networks/autostart"
    ln -sf ../default.xml "$root/etc/libvirt/qemu/networks/autostart/"
}

# take_uml UML OUT FINAL copies the kernel into OUT, which will be renamed to FINAL. It cannot be started through the
# dynamic loader, because it lays out its memory behind its own heap, so the loader's path is written into it.
take_uml() {
    local root=$1 out=$2 final=$3
    take_programs "$root" "$out" /usr/bin/linux.uml
    mv "$out/lib/linux.uml" "$out/"
    patchelf --set-interpreter "$final/lib/ld-linux-x86-64.so.2" --set-rpath "$final/lib" "$out/linux.uml"
}

#!/bin/bash
# compile.sh - compiles the modular daemons from the source package in /src, and installs them in /out. build.sh runs it
# in a chroot.
set -euo pipefail
daemons=(virtqemud virtstoraged virtsecretd virtnetworkd virtnwfilterd virtproxyd)
cd /src
dpkg-source -x ./*.dsc libvirt
cd libvirt
# The daemons contain only the RPC server, so optional features and optimization make little difference to them.
meson setup build --prefix=/usr --sysconfdir=/etc --localstatedir=/var --buildtype=plain --auto-features=disabled \
    -Drunstatedir=/run -Dinit_script=systemd -Dinitconfdir=/etc/default -Dunitdir=/usr/lib/systemd/system \
    -Dqemu_user=libvirt-qemu -Dqemu_group=libvirt-qemu \
    -D{driver_{libvirtd,remote,qemu,secrets,network},storage_dir,json_c,libnl,polkit}=enabled
ninja -C build "${daemons[@]/#/src/}"
for daemon in "${daemons[@]}"; do
    install -D -t /out/usr/sbin "build/src/$daemon"
    install -D -m 644 -t /out/etc/libvirt "build/src/$daemon.conf"
    install -D -m 644 -t /out/usr/lib/systemd/system "build/src/$daemon"{.service,.socket,-ro.socket,-admin.socket}
done

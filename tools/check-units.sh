#!/bin/bash
# Installs into a scratch root and verifies the systemd units.
# usage: check-units.sh ROOT
set -euo pipefail

root=$1
rm -rf "$root"
make -s install-files DESTDIR="$root" >/dev/null

# Placeholders for the units that virtlvm depends on.
units=$root/usr/lib/systemd/system
for target in sysinit basic sockets multi-user shutdown virt-guest-shutdown; do
	printf '[Unit]\nDescription=%s\nDefaultDependencies=no\n' "$target" >"$units/$target.target"
done
for service in libvirtd virtqemud virtlockd wdmd; do
	printf '[Service]\nExecStart=/usr/sbin/virtlvmd\n' >"$units/$service.service"
done
printf '[Socket]\nListenStream=/run/libvirt/virtlockd-sock\n' >"$units/virtlockd.socket"
for unit in virtlockd.service virtlockd.socket; do
	install -D -m 0644 "$root/usr/lib/virtlvm/gate/$unit.conf" "$units/$unit.d/gate.conf"
done
install -D -m 0755 /dev/null "$root/usr/sbin/virtlockd"
install -D -m 0755 /dev/null "$root/bin/kill"
install -D -m 0755 /dev/null "$root/bin/sh"
install -D -m 0755 /dev/null "$root/bin/true"

out=$(systemd-analyze verify --man=no --recursive-errors=yes --root="$root" \
	virtlvmd.service virtlvmd.socket virtlvmd-ro.socket virtlvmd-peer.socket libvirtd.service virtqemud.service virtlockd.service virtlockd.socket \
	virtlvm-backup@vm1.service virtlvm-backup@vm1.timer wdmd.service virtlvm-watchdog.service virtlvm-shutdown.service 2>&1) || {
	printf '%s\n' "$out" >&2
	exit 1
}
[ -z "$out" ] || { printf '%s\n' "$out" >&2; exit 1; }

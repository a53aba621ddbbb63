#!/bin/sh
# Turns the gate off, if it is on. Guests keep running. Idempotent and safe to interrupt.
#
#   remove-gate.sh [ROOT]
#
# `virtlvm setup --gate off` and the package scripts run it. It needs no other file of the package, because rpm has
# already replaced those in a downgrade.
set -eu

root=${1:-}
conf=$root/etc/libvirt/qemu.conf
units=$root/etc/systemd/system
link=50-virtlvm-gate.conf
setting="^[[:space:]]*lock_manager[[:space:]]*=[[:space:]]*[\"']lockd[\"']"

# Without the link, a lock driver in qemu.conf is the administrator's own.
[ -L "$units/virtlockd.service.d/$link" ] || exit 0

manage() { [ ! -d "$root/run/systemd/system" ] || systemctl "$@"; }

# libvirt must drop the driver before the gate goes. The real virtlockd would never release the locks of the running guests.
if grep -qs "$setting" "$conf"; then
	sed -i --follow-symlinks "/$setting/d" "$conf"
	sync "$conf" "$(dirname "$conf")"
fi
for daemon in libvirtd virtqemud; do
	case $(manage show --property ActiveState --value "$daemon.service") in
	active | activating | reloading | failed)
		manage reset-failed "$daemon.service" || :
		manage restart "$daemon.service" || echo "virtlvm: $daemon has not restarted; see 'journalctl -u $daemon'" >&2
		;;
	esac
done

# systemctl warns that the socket remains, which libvirt requires.
manage stop virtlockd.service 2>/dev/null || :
rm -f "$units/virtlockd.socket.d/$link" "$units/virtlockd.service.d/$link"
rmdir "$units/virtlockd.socket.d" "$units/virtlockd.service.d" 2>/dev/null || :
manage daemon-reload || :
echo "virtlvm: the gate is off, so libvirt resumes guests and opens images without asking virtlvm"

#!/bin/sh
# Prints the steps that remain after an installation or upgrade, if any. Never fails.
#
#   notes.sh [ROOT]
set -u

root=${1:-}
hooks=$root/etc/libvirt/hooks

say() { echo "virtlvm: $*"; }

have() {
	for dir in /usr/sbin /usr/bin /sbin /bin; do
		[ -x "$root$dir/$1" ] && return 0
	done
	return 1
}

missing() {
	if ! have virtqemud && ! have libvirtd; then
		say "libvirt is not installed: the hook is not in use yet"
	fi
	have lvm || say "LVM is not installed (package lvm2): no volume can be activated"
	have lvmlockd || say "lvmlockd is not installed (package lvm2-lockd): no volume group can be shared"
	have sanlock || say "sanlock is not installed: no volume group can be shared"
	have qemu-img || say "qemu-img is not installed (package qemu-utils or qemu-img): guests with backing chains cannot start"
	"$root/usr/sbin/ldconfig" -p 2>/dev/null | grep -q libnbd.so.0 || say "libnbd is not installed (package libnbd0 or libnbd): no backup can be created"
}

# active UNIT succeeds if the unit is active.
active() { systemctl is-active --quiet "$1"; }

daemon() {
	active virtlvmd.service && return
	say "virtlvmd is not running, so GUESTS CANNOT START on this host. Run: systemctl enable --now virtlvmd.service"
	why=$(journalctl --quiet --unit virtlvmd.service --lines 20 --output cat --no-pager 2>/dev/null | grep '^virtlvmd: ' | tail -n 1)
	[ -z "$why" ] || say "last error: $why"
	say "if it cannot be started, see BREAK GLASS in virtlvmd(8)"
}

# since UNIT prints the Unix time of the last start or reload, or nothing if it is unknown. The
# ExecReload timestamp is not used because daemon-reload clears it.
since() {
	when=$(systemctl show --property StateChangeTimestamp "$1" 2>/dev/null | sed -n 's/^StateChangeTimestamp=//p')
	[ -z "$when" ] || date -d "$when" +%s 2>/dev/null
}

# found HOOK SINCE succeeds if any hook existed before SINCE. libvirt detects its first hook
# only on start or reload, and from then on runs all hooks.
found() {
	for file in "$hooks"/qemu "$hooks"/qemu.d/*; do
		if [ ! -f "$file" ] || [ ! -x "$file" ]; then continue; fi
		# Our hook keeps its mtime across upgrades. Others may have been renamed, so use their ctime.
		if [ "$file" = "$1" ]; then changed=$(stat -c %Y "$file"); else changed=$(stat -L -c %Z "$file"); fi
		[ "$changed" -lt "$2" ] && return 0
	done
	return 1
}

reload() {
	ours=$hooks/qemu
	[ -e "$hooks/qemu.d/50-virtlvm" ] && ours=$hooks/qemu.d/50-virtlvm
	for unit in virtqemud libvirtd; do
		active "$unit.service" || continue
		started=$(since "$unit.service")
		if [ -z "$started" ] || ! found "$ours" "$started"; then
			say "$unit was started before the hook was installed and may not call it yet. Run: systemctl reload $unit"
		fi
	done
}

# gate reminds a configured host of a gate that the package has not enabled.
# rpm/preun of other versions looks for the word virtlvm-gate in this file.
gate() {
	[ -L "$root/etc/systemd/system/virtlockd.service.d/50-virtlvm-gate.conf" ] && return
	[ -e "$root/etc/virtlvm/no-gate" ] && return
	grep -qs '^[^#]*use_lvmlockd *= *1' "$root"/etc/lvm/lvm*.conf || return
	say "the gate is not enabled, so a failed migration can leave a guest writing on two hosts. Run: virtlvm setup --gate on"
}

# driver reminds a host with the gate that libvirt loads the wrapper of its lock driver only when it starts.
driver() {
	for unit in virtqemud libvirtd; do
		pid=$(cat "$root/run/$unit.pid" 2>/dev/null) || continue
		maps=$root/proc/$pid/maps
		if grep -qs /libvirt/lock-driver/lockd.so "$maps" && ! grep -qs /usr/lib/virtlvm/lock-driver/ "$maps"; then
			say "simultaneous starts can deadlock until $unit is restarted; guests keep running. Run: systemctl restart $unit"
		fi
	done
}

missing
gate
if [ -d "$root/run/systemd/system" ]; then
	daemon
	reload
	driver
else
	say "systemd is not running: virtlvmd starts at the next boot"
fi
exit 0

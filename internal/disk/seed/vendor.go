package seed

// vendorData returns a boothook, which cloud-init runs at every boot. Any key of a cloud-config would give way to the same key in
// the user-data.
func (c Content) vendorData() string {
	return "#cloud-boothook\n#!/bin/sh\n(\n" + hotplugScript + ")\n" + c.Revisions.script()
}

// hotplugScript has Linux bring added CPUs and memory online, which not every distribution does.
const hotplugScript = `test -d /sys/devices/system/cpu || exit 0
memory=/sys/devices/system/memory/auto_online_blocks
if grep -qs offline $memory; then echo online >$memory; fi

rules=/etc/udev/rules.d/80-virtlvm-hotplug.rules
test -e $rules && exit 0
mkdir -p /etc/udev/rules.d
cat >$rules <<'END'
SUBSYSTEM=="cpu", ACTION=="add", TEST=="online", ATTR{online}=="0", ATTR{online}="1"
SUBSYSTEM=="memory", ACTION=="add", TEST=="state", ATTR{state}=="offline", ATTR{state}="online"
END
{ udevadm control --reload && udevadm trigger --action=add --subsystem-match=cpu --subsystem-match=memory; } 2>/dev/null
exit 0
`

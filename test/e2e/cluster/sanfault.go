package cluster

import (
	"context"
	_ "embed"
	"fmt"
)

// SwitchedLUN is the second LUN of VG after AddSwitchedLUN.
const SwitchedLUN = "/dev/mapper/lun2"

// LUNFault is a state of that LUN on one host.
type LUNFault string

// The states of the LUN.
const (
	LUNWorks    LUNFault = "works"
	LUNAbsent   LUNFault = "absent" // LVM does not find it, but active volumes keep working
	LUNFails    LUNFault = "fails"
	LUNHangs    LUNFault = "hangs"
	LUNReadOnly LUNFault = "read-only"
	LUNSlow     LUNFault = "slow" // 2.5 seconds for each request
)

//go:embed sanfault.sh
var sanfaultScript []byte

// switchScript makes LVM see the device %[1]s only through the switch, also after a reboot.
const switchScript = `set -e
chmod 755 /usr/local/sbin/sanfault
echo %[1]s >/etc/sanfault
grep -q lun2 /etc/lvm/lvm.conf || sed -i 's,filter = \[,& "a|^/dev/mapper/lun2$|"\, "r|^%[1]s$|"\,,' /etc/lvm/lvm.conf
cat >/etc/systemd/system/sanfault.service <<E
[Unit]
DefaultDependencies=no
After=systemd-udevd.service systemd-modules-load.service
Before=sysinit.target
[Service]
Type=oneshot
ExecStart=/usr/local/sbin/sanfault lun works
[Install]
WantedBy=sysinit.target
E
systemctl enable -q sanfault.service
sanfault lun works
sync`

// AddSwitchedLUN permanently adds the second LUN to VG, behind a switch on each host. It needs the real LVM.
func (c *Cluster) AddSwitchedLUN(ctx context.Context) error {
	err := c.All(func(h *Host) error {
		if err := h.WriteFile(ctx, "/usr/local/sbin/sanfault", sanfaultScript); err != nil {
			return err
		}
		_, err := h.Must(ctx, fmt.Sprintf(switchScript, c.Profile.Device(2)))
		return err
	})
	if err != nil {
		return err
	}
	_, err = c.A.Must(ctx, fmt.Sprintf("pvs %[1]s >/dev/null 2>&1 || vgextend -qq -y %[2]s %[1]s", SwitchedLUN, VG))
	return err
}

// SwitchLUN changes how the host sees SwitchedLUN. A reboot repairs it.
func (h *Host) SwitchLUN(ctx context.Context, to LUNFault) error {
	_, err := h.Must(ctx, "sanfault lun "+string(to))
	return err
}

// HoldVGLock leaves an LVM command waiting for an answer, with the lock of VG in ModeEX or ModeSH. After Kill, the lease
// remains until it expires.
func (h *Host) HoldVGLock(ctx context.Context, mode string) error {
	_, err := h.Must(ctx, "sanfault lock "+mode)
	return err
}

// FreeVGLock ends that command, if it still runs, and removes its volume.
func (h *Host) FreeVGLock(ctx context.Context) error {
	_, err := h.Must(ctx, "sanfault lock free")
	return err
}

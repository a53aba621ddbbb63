package cluster

import (
	"context"
	"time"
)

// watchdogScript restarts sanlock under wdmd. The image's init reads /etc/e2e-watchdog at each later boot.
const watchdogScript = `set -e
touch /etc/e2e-watchdog
# User-Mode Linux defaults to nowayout, with which wdmd's probe resets a host that joins no lockspace within a minute.
echo 'options softdog nowayout=0' >/etc/modprobe.d/e2e-softdog.conf
modprobe -r softdog
modprobe softdog
systemctl stop lvmlockd.service sanlock.service
sed -i 's/use_watchdog = 0/use_watchdog = 1/' /etc/sanlock/sanlock.conf
[ ! -e /etc/default/sanlock ] || sed -i 's/-w 0//' /etc/default/sanlock # Debian 12 has it there
sed -i 's|use_lvmlockd = 1|&\n\tlvmlockctl_kill_command = "/usr/bin/virtlvm lease-lost"|' /etc/lvm/lvm.conf
systemctl unmask -q wdmd.service
systemctl enable -q wdmd.service
systemctl start wdmd.service sanlock.service lvmlockd.service`

// UseWatchdogs permanently enables the watchdog and `virtlvm lease-lost` on all hosts. Call it before MakeVG.
func (c *Cluster) UseWatchdogs(ctx context.Context) error {
	if c.Profile.Container { // they always have one
		return nil
	}
	return c.All(func(h *Host) error {
		if _, err := h.Must(ctx, watchdogScript); err != nil {
			return err
		}
		return Eventually(ctx, 2*time.Minute, func() error {
			_, err := h.Must(ctx, "systemctl is-active wdmd.service && sanlock client status -D | grep use_watchdog=1")
			return err
		})
	})
}

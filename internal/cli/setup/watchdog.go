package setup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/wdmd"
)

// noITCO keeps the driver from loading. A blacklist would not, because virtlvm-watchdog.service overrides those.
const noITCO = "/etc/modprobe.d/virtlvm-no-" + wdmd.ITCO + ".conf"

func (p *planner) planWatchdog(ctx context.Context) error {
	all, err := wdmd.Devices(os.DirFS(p.path("/sys")))
	if err != nil {
		return err
	}
	devices, err := p.usableWatchdogs(all)
	if err != nil {
		return err
	}
	none := len(all) == 0 && !p.exists("/dev/watchdog") // IPMI's driver has no sysfs entry
	if len(devices) < len(all) {
		none = len(devices) == 0
		if err := p.planWithoutITCO(ctx, all); err != nil {
			return err
		}
	}
	onlySoftware := len(devices) == 1 && p.exists("/sys/module/softdog")
	if none || onlySoftware {
		p.warn("No hardware watchdog was found. The software watchdog cannot reset a host whose kernel hangs; " +
			"load a hardware watchdog driver for production use.")
	}
	for _, d := range devices {
		// A built-in driver and softdog have no such link.
		if module, err := os.Readlink(p.path("/sys/class/watchdog/" + d.Name + "/device/driver/module")); err == nil {
			p.planModule(filepath.Base(module))
			break // wdmd uses the first
		}
	}
	if none {
		p.planModule("softdog")
		p.addCommand("Load the software watchdog", "modprobe", "softdog")
	}
	return nil
}

func isITCO(d wdmd.Device) bool { return d.Identity == wdmd.ITCO }

// usableWatchdogs omits Intel's chipset watchdog unless wdmd knows it. A version number would not show a backport.
func (p *planner) usableWatchdogs(all []wdmd.Device) ([]wdmd.Device, error) {
	others := slices.DeleteFunc(slices.Clone(all), isITCO)
	if len(others) == len(all) {
		return all, nil
	}
	program, err := p.read("/usr/sbin/wdmd")
	if err != nil || strings.Contains(program, wdmd.ITCO) {
		return all, err
	}
	return others, nil
}

// planWithoutITCO removes the driver, because the numbers of the devices can change at each boot.
func (p *planner) planWithoutITCO(ctx context.Context, all []wdmd.Device) error {
	p.warn("With this release of wdmd, %s resets the host too late, so setup disables it.", wdmd.ITCO)
	if !p.exists(noITCO) {
		const rule = "install " + wdmd.ITCO + " /bin/true"
		p.addEdit(noITCO, "", rule+"\n", rule)
	}
	chipset := all[slices.IndexFunc(all, isITCO)]
	if chipset.NoWayOut {
		p.warn("%s cannot be stopped. Drain and reboot this host to change its watchdog.", wdmd.ITCO)
		return nil
	}
	if p.sanlock.Running {
		err := p.requireIdleSanlock(ctx)
		if api.KindOf(err) == api.KindInUse {
			p.warn("sanlock holds locks. Drain and reboot this host to change its watchdog.")
			return nil
		}
		if err != nil {
			return err
		}
	}
	p.add("Stop sanlock, which holds no locks, and wdmd", p.stopIdleSanlock, "systemctl stop sanlock wdmd")
	// The driver cannot be unloaded while the timer runs, and the firmware may have started that.
	device := "/dev/" + chipset.Name
	p.add("Stop the timer of "+wdmd.ITCO, func(context.Context) error { return disarm(p.path(device)) }, "printf V >"+device)
	p.addCommand("Unload "+wdmd.ITCO, "modprobe", "-r", wdmd.ITCO)
	// planLockServices starts both again.
	p.units["wdmd"]["ActiveState"] = "inactive"
	p.units["sanlock"]["ActiveState"] = "inactive"
	p.sanlock = lease.Daemon{}
	return nil
}

// disarm stops a watchdog with the kernel's magic close.
func disarm(device string) error {
	f, err := os.OpenFile(device, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString("V")
	return errors.Join(err, f.Close())
}

func (p *planner) stopIdleSanlock(ctx context.Context) error {
	sanlock, err := p.leases().Daemon(ctx)
	if err == nil && sanlock.Running {
		err = p.requireIdleSanlock(ctx)
	}
	if err != nil {
		return err
	}
	return p.run(ctx, "systemctl", "stop", "sanlock", "wdmd")
}

// planModule lets virtlvm-watchdog.service load a driver at boot, even if the distribution blacklists it.
func (p *planner) planModule(name string) {
	if file := "/etc/modules-load.d/virtlvm-" + name + ".conf"; !p.exists(file) {
		p.addEdit(file, "", name+"\n", name)
	}
}

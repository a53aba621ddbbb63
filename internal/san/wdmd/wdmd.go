// Package wdmd reads the watchdog devices that sanlock's wdmd can use. It opens none, because that would arm it.
package wdmd

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
)

// ITCO is the identity and the module of Intel's chipset watchdog, which resets a host only at its second timeout. The
// wdmd of sanlock 3.9.5 therefore sets half the time, but that of 3.8.5 does not.
const ITCO = "iTCO_wdt"

// Device is a watchdog of the kernel.
type Device struct {
	Name     string // such as "watchdog0"
	Identity string // such as "Software Watchdog", or "" if the kernel does not tell
	Timeout  int    // in seconds, or 0 if the kernel does not tell
	NoWayOut bool   // once armed, it cannot be stopped
}

// Devices lists the watchdogs in sysfs.
func Devices(sys fs.FS) ([]Device, error) {
	entries, err := fs.ReadDir(sys, "class/watchdog")
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // absent until a driver is loaded
		return nil, err
	}
	var all []Device
	for _, entry := range entries {
		d, err := readDevice(sys, entry.Name())
		if err != nil {
			return nil, fmt.Errorf("cannot read %s in sysfs: %w", entry.Name(), err)
		}
		all = append(all, d)
	}
	return all, nil
}

func readDevice(sys fs.FS, name string) (d Device, err error) {
	d.Name = name
	if d.Identity, err = attribute(sys, name, "identity"); err != nil {
		return d, err
	}
	noWayOut, err := attribute(sys, name, "nowayout")
	if err != nil {
		return d, err
	}
	d.NoWayOut = noWayOut == "1"
	timeout, err := attribute(sys, name, "timeout")
	if timeout == "" {
		return d, err
	}
	d.Timeout, err = strconv.Atoi(timeout)
	return d, err
}

// attribute returns "" on a kernel without CONFIG_WATCHDOG_SYSFS.
func attribute(sys fs.FS, device, name string) (string, error) {
	data, err := fs.ReadFile(sys, "class/watchdog/"+device+"/"+name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(data)), err
}

// CheckTimeout returns an error if an armed device can take longer than the seconds that the other hosts wait.
func (d Device) CheckTimeout(seconds int) error {
	reset := d.Timeout
	if d.Identity == ITCO {
		reset *= 2
	}
	if reset <= seconds {
		return nil
	}
	return fmt.Errorf("%s (%s) can take %d s to reset this host, but sanlock allows %d s", d.Name, d.Identity, reset, seconds)
}

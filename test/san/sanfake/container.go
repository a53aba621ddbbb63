package main

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// containerSAN is where a container host mounts the SAN. Its services have no environment that could name it.
const containerSAN = "/san"

// environment returns the variables that select the SAN and the host, and whether this is a container host.
func environment() (env func(string) string, container bool) {
	if _, err := os.Stat(containerSAN + "/luns"); err != nil || os.Getenv("SAN_DIR") != "" {
		return os.Getenv, false
	}
	host, _ := os.Hostname() // an empty name is reported later
	unix.Umask(0o022)        // as udev's; with that of virtlvmd, QEMU could not enter /dev/VG
	return func(name string) string { return map[string]string{"SAN_DIR": containerSAN, "SAN_HOST": host}[name] }, true
}

// readConfiguration opens lvm.conf well before the work, as LVM does. virtlvmd detects the commands of libvirt's storage
// driver that way, so only those are delayed.
func readConfiguration() {
	if parent, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid())); string(parent) == "libvirtd\n" {
		_, _ = os.ReadFile("/etc/lvm/lvm.conf")
		time.Sleep(time.Second)
	}
}

// watchdog stands in for wdmd and its device. It resets a container host before its leases expire.
func (a *app) watchdog() error {
	const (
		interval  = time.Second
		rebootNow = unix.Signal(34 + 15) // SIGRTMIN+15; see systemd(1)
	)
	h, err := a.host()
	if err != nil {
		return err
	}
	device, err := os.Create("/dev/watchdog0")
	if err != nil {
		return fmt.Errorf("cannot open the watchdog: %w", err)
	}
	defer device.Close()
	for !h.ExpiresWithin(3 * interval) {
		time.Sleep(interval)
	}
	_ = unix.Kill(-1, unix.SIGKILL) // all of the host's processes but this one and systemd
	return unix.Kill(1, rebootNow)
}

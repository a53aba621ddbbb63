package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/test/san"
)

// SharedDir is a directory that all container hosts share.
const SharedDir = "/mnt/shared"

const (
	// containerExpiry is the time after which the fake sanlock declares a silent host dead.
	containerExpiry = 12 * time.Second
	// A new host has been up for longer than libvirt starts guests by itself. After a reboot, it has been up for as long
	// as a real sanlock takes to join its lockspaces again.
	firstUptime, rebootUptime = 5 * time.Minute, 80 * time.Second
)

// createFakeSAN creates the storage of container hosts. It imitates the LVM that their image has.
func (c *Cluster) createFakeSAN() error {
	packages, err := os.ReadFile(filepath.Join(c.opts.Image, "packages.txt"))
	if err != nil {
		return fmt.Errorf("cannot read the image's packages: %w", err)
	}
	version := regexp.MustCompile(`(?m)^lvm2 2\.03\.(\d+)`).FindSubmatch(packages)
	if version == nil {
		return fmt.Errorf("the image %s has no LVM 2.03", c.opts.Image)
	}
	options := san.Options{Expiry: containerExpiry, BlockDevices: true}
	options.LVM, _ = strconv.Atoi(string(version[1])) // it consists of digits
	for _, h := range c.Hosts() {
		options.Hosts = append(options.Hosts, h.Name)
	}
	s, err := san.Create(filepath.Join(c.opts.Dir, "san"), options)
	if err != nil {
		return err
	}
	return errors.Join(s.Close(), os.Mkdir(filepath.Join(c.opts.Dir, "shared"), 0o755))
}

// SharedPath returns the path on this machine of a file below SharedDir.
func (c *Cluster) SharedPath(file string) string {
	return filepath.Join(c.opts.Dir, "shared", strings.TrimPrefix(file, SharedDir))
}

// fakeContents is Contents for container hosts.
func (c *Cluster) fakeContents() (map[string]io.ReaderAt, error) {
	s, err := san.Open(filepath.Join(c.opts.Dir, "san"))
	if err != nil {
		return nil, err
	}
	volumes, err := s.Volumes()
	all := map[string]io.ReaderAt{}
	for _, v := range volumes {
		all[v.VG+"/"+v.Name] = &lunVolume{file: v.Data, segments: []segment{{size: v.Size}}}
	}
	return all, errors.Join(err, s.Close())
}

// ProlongLeases gives the leases of silent container hosts the life that sanlock gives them, or restores the short one.
// Leases that are older than that expire at once.
func (c *Cluster) ProlongLeases(on bool) error {
	if !c.Profile.Container {
		return nil
	}
	s, err := san.Open(filepath.Join(c.opts.Dir, "san"))
	if err != nil {
		return err
	}
	expiry := containerExpiry
	if on {
		expiry = c.Profile.SanlockExpiry()
	}
	return errors.Join(s.SetExpiry(expiry), s.Close())
}

// Modular reports whether the host runs libvirt's modular daemons; see MODULAR in run.sh.
func (h *Host) Modular() bool {
	_, err := os.Stat(filepath.Join(h.machine.dir, "modular-"+h.Name))
	return err == nil
}

// Libvirt returns the name of the daemon that runs the host's guests.
func (h *Host) Libvirt() string {
	if h.Modular() {
		return "virtqemud"
	}
	return "libvirtd"
}

// AgeNextBoot lets a container host boot once with the uptime of a new host.
func (h *Host) AgeNextBoot() error { return h.machine.ageNextBoot() }

func (m *machine) ageNextBoot() error { return os.WriteFile(m.path("aged"), nil, 0o644) }

func (m *machine) power(action string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(m.scripts, "host.sh"), append([]string{action, m.dir, strconv.Itoa(m.id)}, args...)...)
	cmd.Env = append(os.Environ(), "HOST_NAME="+m.name)
	return cmd
}

// containerCommand starts the host in its own namespaces.
func (m *machine) containerCommand() *exec.Cmd {
	uptime := rebootUptime
	if os.Remove(m.path("aged")) == nil {
		uptime = firstUptime
	}
	offset := func(clock int32) string {
		var now unix.Timespec
		_ = unix.ClockGettime(clock, &now) // every Linux has both clocks
		return strconv.FormatInt(int64(uptime.Seconds())-now.Sec, 10)
	}
	return m.power("on", m.image, offset(unix.CLOCK_MONOTONIC), offset(unix.CLOCK_BOOTTIME))
}

// powerOff waits for the end of a container host's processes, and stops the renewal of its leases.
func (m *machine) powerOff() error {
	if out, err := m.power("off").CombinedOutput(); err != nil {
		return fmt.Errorf("cannot power off host %d: %w: %s", m.id, err, out)
	}
	return nil
}

package lun

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lvm"
)

// Driver is a block device driver. LVM ignores its devices unless the name is one of LVM's own device types, or is listed
// in devices/types.
type Driver struct {
	Name    string   // as in /proc/devices
	Minors  int      // device numbers for each disk, which lvm.conf calls the maximum number of partitions
	Devices []string // kernel names of its disks and partitions
}

// TypeEntry returns its items for devices/types.
func (d Driver) TypeEntry() string { return fmt.Sprintf("%q, %d", d.Name, d.Minors) }

// SetupCommand returns the command that makes LVM accept the devices of a driver.
func SetupCommand(driver string) string {
	return api.CommandLine("virtlvm setup --device-type %s", driver)
}

// isCommon is true for the drivers that every supported LVM knows, so that an ordinary host need not ask it.
func (d Driver) isCommon() bool {
	return slices.Contains([]string{"sd", "blkext", "device-mapper", "loop", "md", "mdp", "nbd", "ramdisk", "rbd", "ubd", "virtblk"}, d.Name)
}

// Drivers lists the loaded drivers.
func (h Host) Drivers() ([]Driver, error) {
	text, err := os.ReadFile(filepath.Join(h.Root, "/proc/devices"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the block device drivers: %w", err)
	}

	byMajor := map[string][]string{}
	paths, _ := filepath.Glob(filepath.Join(h.Root, "/sys/class/block/*")) // the pattern is valid
	for _, path := range paths {
		major, _, _ := strings.Cut(h.attribute(path, "dev"), ":")
		byMajor[major] = append(byMajor[major], filepath.Base(path))
	}

	var all []Driver
	_, section, _ := strings.Cut(string(text), "Block devices:\n")
	for line := range strings.Lines(section) {
		major, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		i := slices.IndexFunc(all, func(d Driver) bool { return d.Name == name })
		if i < 0 {
			i = len(all)
			all = append(all, Driver{Name: name})
		}
		all[i].Devices = append(all[i].Devices, byMajor[major]...)
	}
	for i := range all {
		all[i].Minors = h.minors(all[i])
	}
	return all, nil
}

// minors must not be too high, or LVM takes some disks for partitions of others. With 1, LVM asks sysfs.
func (h Host) minors(d Driver) int {
	if d.Name == powerFlexDriver {
		return powerFlexMinors
	}
	for _, device := range d.Devices {
		if count, err := strconv.Atoi(h.attribute(device, "range")); err == nil {
			return max(count, 1)
		}
	}
	return 1
}

// Drives reports whether a path is one of a driver's devices.
func (h Host) Drives(d Driver, path string) bool {
	return slices.Contains(d.Devices, filepath.Base(h.Resolve(path)))
}

// deviceTypes is what LVM accepts.
type deviceTypes struct {
	builtIn []string
	entries []string // of devices/types, each a name and a number in the syntax of lvm.conf
}

var typeEntry = regexp.MustCompile(`"([^"]*)", *\d+`)

// accepts compares prefixes, as LVM does.
func (t deviceTypes) accepts(d Driver) bool {
	names := slices.Clone(t.builtIn)
	for _, entry := range t.entries {
		names = append(names, typeEntry.FindStringSubmatch(entry)[1])
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(d.Name, name) })
}

// configuredTypes returns the entries of devices/types, and those of h.Assumed.
func (h Host) configuredTypes(ctx context.Context) ([]string, error) {
	settings, err := lvm.New(h.Runner, h.Root).Config(ctx, "devices/types")
	if err != nil {
		return nil, fmt.Errorf("cannot read devices/types from the LVM configuration: %w", err)
	}
	entries := typeEntry.FindAllString(settings["types"], -1)
	for _, d := range h.Assumed {
		entries = append(entries, d.TypeEntry())
	}
	return entries, nil
}

// UnknownDrivers returns those of the selected drivers whose devices LVM ignores.
func (h Host) UnknownDrivers(ctx context.Context, selects func(Driver) bool) ([]Driver, error) {
	drivers, err := h.Drivers()
	if err != nil {
		return nil, err
	}
	drivers = slices.DeleteFunc(drivers, func(d Driver) bool { return d.isCommon() || !selects(d) })
	if len(drivers) == 0 {
		return nil, nil
	}

	builtIn, err := h.output(ctx, "lvm", "devtypes", "--noheadings", "-o", "devtype_name")
	if err != nil {
		return nil, fmt.Errorf("cannot list LVM's device types: %w", err)
	}
	entries, err := h.configuredTypes(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(drivers, deviceTypes{strings.Fields(builtIn), entries}.accepts), nil
}

// checkDriver fails if LVM ignores a device because of its driver.
func (h Host) checkDriver(ctx context.Context, path string) error {
	unknown, err := h.UnknownDrivers(ctx, func(d Driver) bool { return h.Drives(d, path) })
	if err != nil || len(unknown) == 0 {
		return err
	}
	return UnknownDriverError(unknown[0].Name, path)
}

// UnknownDriverError explains why LVM ignores a device.
func UnknownDriverError(driver, path string) error {
	return fmt.Errorf("LVM ignores %s, because its driver %s is not in devices/types; run '%s' on every host",
		path, driver, SetupCommand(driver))
}

// LVMRunner returns a runner whose LVM commands also accept the devices of h.Assumed.
func (h Host) LVMRunner(ctx context.Context) (run.Runner, error) {
	if len(h.Assumed) == 0 {
		return h.Runner, nil
	}
	entries, err := h.configuredTypes(ctx) // an option replaces the site's list
	if err != nil {
		return nil, err
	}
	return runnerWithSettings{h.Runner, " devices{types=[" + strings.Join(entries, ", ") + "]}"}, nil
}

type runnerWithSettings struct {
	next     run.Runner
	settings string
}

func (r runnerWithSettings) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	cmd.LVMSettings = r.settings
	return r.next.Run(ctx, cmd)
}

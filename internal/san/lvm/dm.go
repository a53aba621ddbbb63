package lvm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// Device is a device-mapper device of this host.
type Device struct {
	Name   string // as under /dev/mapper, see MapperName
	UUID   string // "LVM-<vg UUID><lv UUID>" without dashes, perhaps with a suffix such as "-tpool"
	Kernel string // "dm-3"
}

// Devices lists the device-mapper devices that have a UUID, by that UUID, from
// /sys/block/dm-*/dm (Documentation/ABI/testing/sysfs-block-dm); it starts no program.
func (l *LVM) Devices() (map[string]Device, error) {
	block := filepath.Join(l.sysRoot, "block")
	entries, err := os.ReadDir(block)
	if err != nil {
		return nil, fmt.Errorf("cannot list block devices: %w", err)
	}
	devices := map[string]Device{}
	for _, entry := range entries {
		kernel := entry.Name()
		if !strings.HasPrefix(kernel, "dm-") {
			continue
		}
		d, err := readDevice(block, kernel)
		if errors.Is(err, os.ErrNotExist) { // another device may have just taken its number
			d, err = readDevice(block, kernel)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read device %s: %w", kernel, err)
		}
		if d.UUID != "" {
			devices[d.UUID] = d
		}
	}
	return devices, nil
}

// readDevice returns no UUID for a device that has none or is absent.
func readDevice(block, kernel string) (Device, error) {
	uuid, err := attribute(block, kernel, "uuid")
	if err == nil && uuid == "" {
		return Device{}, nil
	}
	name, nameErr := attribute(block, kernel, "name")
	if err = errors.Join(err, nameErr); err != nil && isAbsent(filepath.Join(block, kernel), err) {
		return Device{}, nil
	}
	return Device{Name: name, UUID: uuid, Kernel: kernel}, err
}

// isAbsent reports whether a device was removed after the directory listing, or is being created and has no table yet.
// Both count as absent.
func isAbsent(dir string, err error) bool {
	_, statErr := os.Stat(filepath.Join(dir, "dm"))
	return errors.Is(statErr, os.ErrNotExist) || model.DeviceIsInTransition(err)
}

// attribute reads a sysfs attribute with a single read. os.ReadFile takes twice as long, and this runs for every
// device before and after each command.
func attribute(block, kernel, name string) (string, error) {
	path := block + "/" + kernel + "/dm/" + name
	f, err := uninterrupted(func() (int, error) { return syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0) })
	if err != nil {
		return "", &os.PathError{Op: "open", Path: path, Err: err}
	}
	defer func() { _ = syscall.Close(f) }()
	var line [4096]byte
	n, err := uninterrupted(func() (int, error) { return syscall.Read(f, line[:]) })
	if err != nil {
		return "", &os.PathError{Op: "read", Path: path, Err: err}
	}
	return strings.TrimSuffix(string(line[:n]), "\n"), nil
}

// uninterrupted retries a system call that a signal interrupted, as package os does.
func uninterrupted(call func() (int, error)) (int, error) {
	for {
		n, err := call()
		if !errors.Is(err, syscall.EINTR) {
			return n, err
		}
	}
}

// OpenCounts returns the open count of each local device-mapper device, by UUID.
func (l *LVM) OpenCounts(ctx context.Context) (map[string]int, error) {
	counts, err := l.openCountsOfKernel()
	if err != nil { // dmsetup explains a failure, and is not disturbed by a device that vanishes
		return l.openCountsOfDMSetup(ctx)
	}
	return counts, nil
}

func (l *LVM) openCountsOfDMSetup(ctx context.Context) (map[string]int, error) {
	// The number comes first: a UUID of another subsystem may contain the separator.
	cmd := run.Cmd{Name: "dmsetup", Args: []string{"info", "-c", "--noheadings", "--separator", ":", "-o", "open,uuid"}}
	res, err := l.runner.Run(ctx, cmd)
	if err := Classify(cmd, res, err); err != nil {
		return nil, err
	}
	counts := map[string]int{}
	for line := range strings.Lines(string(res.Stdout)) {
		line = strings.TrimSpace(line)
		if line == "" || line == "No devices found" {
			continue
		}
		open, uuid, found := strings.Cut(line, ":")
		n, err := strconv.Atoi(open)
		if !found || err != nil || n < 0 {
			return nil, api.Errorf(api.KindInternal, "cannot parse the output of dmsetup info: %q", head([]byte(line)))
		}
		if uuid != "" {
			counts[uuid] = n
		}
	}
	return counts, nil
}

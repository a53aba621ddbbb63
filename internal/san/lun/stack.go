package lun

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// Stack relates the block devices of a host to each other, whatever their names. It runs no program, and reads no data.
type Stack struct {
	host     Host
	name     string // of the host
	all      []blockDevice
	byNumber map[string]int // "MAJOR:MINOR" to an index of all
}

// partitionMap matches the device-mapper UUID that kpartx gives a partition.
var partitionMap = regexp.MustCompile(`^part(\d+)-`)

// Stack lists the block devices of this host, which has the given name.
func (h Host) Stack(name string) (Stack, error) {
	entries, err := os.ReadDir(filepath.Join(h.Root, "/sys/class/block"))
	if err != nil {
		return Stack{}, fmt.Errorf("cannot list the block devices of %s: %w", name, err)
	}

	stack := Stack{host: h, name: name, byNumber: map[string]int{}}
	for _, entry := range entries {
		device := blockDevice{Kernel: "/dev/" + entry.Name(), Type: "disk"}
		device.Name = device.Kernel
		sectors, _ := strconv.ParseInt(h.attribute(device.Kernel, "size"), 10, 64) //nolint:errcheck // it has just been removed
		device.Size = sectors * 512
		if strings.HasPrefix(h.attribute(device.Kernel, "dm/uuid"), "mpath-") {
			device.Type = "mpath"
		}
		stack.byNumber[h.attribute(device.Kernel, "dev")] = len(stack.all)
		stack.all = append(stack.all, device)
	}
	return stack, nil
}

// Identify describes the device with a number. node is a device file with that number, which the Stack uses from now on.
func (s Stack) Identify(number uint64, node string) (api.DeviceIdentity, error) {
	majorMinor := fmt.Sprintf("%d:%d", unix.Major(number), unix.Minor(number))
	i, found := s.byNumber[majorMinor]
	if !found {
		return api.DeviceIdentity{}, fmt.Errorf("cannot identify %s: sysfs lists no block device %s on %s", node, majorMinor, s.name)
	}
	s.all[i].Name = node
	device := s.all[i]

	identity := api.DeviceIdentity{ID: s.id(device), Size: device.Size}
	for queue := s.below(device); len(queue) > 0; queue = queue[1:] {
		if id := s.id(queue[0]); id != identity.ID && !slices.Contains(identity.Below, id) {
			identity.Below = append(identity.Below, id)
		}
		queue = append(queue, s.below(queue[0])...)
	}
	return identity, nil
}

// named returns the device with a name of the kernel, such as "sda".
func (s Stack) named(name string) blockDevice {
	if i := slices.IndexFunc(s.all, func(d blockDevice) bool { return filepath.Base(d.Kernel) == name }); i >= 0 {
		return s.all[i]
	}
	return blockDevice{Kernel: "/dev/" + name, Name: "/dev/" + name, Type: "disk"}
}

// related returns the devices in a device's sysfs directory "slaves" or "holders".
func (s Stack) related(device blockDevice, directory string) (found []blockDevice) {
	entries, _ := os.ReadDir(s.host.sysfs(device.Kernel, directory)) //nolint:errcheck // not every device has it
	for _, entry := range entries {
		found = append(found, s.named(entry.Name()))
	}
	return found
}

// below returns the devices that directly store the data of a device.
func (s Stack) below(device blockDevice) []blockDevice {
	if s.host.attribute(device.Kernel, "partition") == "" {
		return s.related(device, "slaves")
	}
	directory, err := os.Readlink(s.host.sysfs(device.Kernel, ""))
	if err != nil {
		return nil // it has just been removed
	}
	return []blockDevice{s.named(filepath.Base(filepath.Dir(directory)))}
}

// partitionNumber returns "" unless the device is a partition, of the kernel or of kpartx.
func (s Stack) partitionNumber(device blockDevice) string {
	if match := partitionMap.FindStringSubmatch(s.host.attribute(device.Kernel, "dm/uuid")); match != nil {
		return match[1]
	}
	return s.host.attribute(device.Kernel, "partition")
}

// id returns the api.DeviceIdentity.ID of a device. A multipath map and its paths have the same.
func (s Stack) id(device blockDevice) string {
	if number := s.partitionNumber(device); number != "" {
		if whole := s.below(device); len(whole) == 1 {
			return s.id(whole[0]) + "-part" + number
		}
	}
	local := api.LocalDeviceID(s.name, filepath.Base(device.Kernel))
	return cmp.Or(s.host.wwid(s.all, device), s.host.attribute(device.Kernel, "dm/uuid"), s.loopID(device), local)
}

// loopID identifies a loop device by its file, whose directory may have another path on another host. It returns "" for
// any other device.
func (s Stack) loopID(device blockDevice) string {
	file := s.host.attribute(device.Kernel, "loop/backing_file")
	if file == "" {
		return ""
	}
	open, err := os.Open(filepath.Join(s.host.Root, device.Name))
	if err != nil {
		return ""
	}
	defer open.Close()

	status, err := unix.IoctlLoopGetStatus64(int(open.Fd()))
	if err != nil {
		return ""
	}
	return fmt.Sprintf("loop-%s-%d-%d", filepath.Base(file), status.Inode, status.Offset)
}

// Usage is what a host itself does with a device.
type Usage struct {
	// Claim completes the sentence "DEVICE ...", if the kernel uses the device or a part of it.
	Claim string
	// Written counts the sectors that were written or discarded since the device has appeared.
	Written int64
}

// Usage examines the devices that have an identity, under all their names. It opens them, so it can block.
func (s Stack) Usage(identity api.DeviceIdentity) (Usage, error) {
	var usage Usage
	for _, device := range s.all {
		if device.Size != identity.Size || s.id(device) != identity.ID {
			continue
		}
		isPath := slices.ContainsFunc(s.related(device, "holders"), func(holder blockDevice) bool { return holder.Type == "mpath" })
		if !isPath { // paths come and go
			usage.Written += s.written(device)
		}

		claim, err := s.claim(device)
		if err != nil {
			return Usage{}, err
		}
		usage.Claim = cmp.Or(usage.Claim, claim)
	}
	return usage, nil
}

// written reads Usage.Written; see Documentation/block/stat.rst of Linux.
func (s Stack) written(device blockDevice) (sectors int64) {
	const writeSectors, discardSectors = 6, 13
	for i, field := range strings.Split(s.host.attribute(device.Kernel, "stat"), "_") {
		if count, err := strconv.ParseInt(field, 10, 64); err == nil && (i == writeSectors || i == discardSectors) {
			sectors += count
		}
	}
	return sectors
}

// claim determines Usage.Claim. A host creates multipath maps and partitions by itself, so only their users count.
func (s Stack) claim(device blockDevice) (string, error) {
	holders := s.related(device, "holders")
	for _, holder := range holders {
		if holder.Type != "mpath" && s.partitionNumber(holder) == "" {
			return "is part of the device " + cmp.Or(s.host.attribute(holder.Kernel, "dm/name"), holder.Kernel), nil
		}
		if claim, err := s.claim(holder); claim != "" || err != nil {
			return claim, err
		}
	}
	if len(holders) > 0 {
		return "", nil
	}

	open, err := openExclusively(filepath.Join(s.host.Root, device.Name))
	switch {
	case errors.Is(err, unix.EBUSY):
		return "is mounted or otherwise in use as " + device.Kernel, nil
	case errors.Is(err, fs.ErrNotExist): // a hidden path of an NVMe namespace has no device file
		return "", nil
	case err != nil:
		return "", fmt.Errorf("cannot determine whether %s uses %s: %w", s.name, device.Kernel, err)
	}
	return "", open.Close()
}

// openExclusively outwaits a brief claim: that of another probe, or its copy in a child process that has yet to execute its program.
func openExclusively(path string) (*os.File, error) {
	const attempts, pause = 5, 20 * time.Millisecond
	for attempt := 1; ; attempt++ {
		file, err := os.OpenFile(path, os.O_RDONLY|os.O_EXCL, 0)
		if !errors.Is(err, unix.EBUSY) || attempt == attempts {
			return file, err
		}
		time.Sleep(pause)
	}
}

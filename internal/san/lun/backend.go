package lun

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/san/lease"
)

// DRBDRisk says why no shared volume group may be on DRBD. sanlock(8) advises against replication by the hosts.
const DRBDRisk = "if the replication is interrupted, each host has its own copy of the leases, and can run the same guests"

// The kernel's names of DRBD and RBD disks. lsblk reports both as type "disk".
var (
	drbdName = regexp.MustCompile(`^drbd\d+$`)
	rbdName  = regexp.MustCompile(`^rbd(\d+)$`)
)

// Backend is what stores the data of a device, through any stack of partitions and mapped devices.
type Backend struct {
	// DRBD is the path of a DRBD device in the stack, and Backs that of one which stores its data on a device in the stack.
	DRBD, Backs string
	Images      []RBDImage

	timing lease.Timing // of this host, for the remedies
}

// BackendOf examines the device with a kernel name, such as "dm-3". It reads only sysfs, and so does not wait for the storage.
func BackendOf(sysfs fs.FS, kernel string) (b Backend) {
	devices := []string{kernel}
	for i := 0; i < len(devices); i++ {
		device := devices[i]
		if drbdName.MatchString(device) {
			b.DRBD = "/dev/" + device
			continue
		}
		if rbdName.MatchString(device) {
			b.Images = append(b.Images, readRBDImage(sysfs, device))
		}
		for _, holder := range entryNames(sysfs, "class/block/"+device+"/holders") {
			if drbdName.MatchString(holder) {
				b.Backs = "/dev/" + holder
			}
		}
		for _, lower := range directlyBelow(sysfs, device) {
			if !slices.Contains(devices, lower) {
				devices = append(devices, lower)
			}
		}
	}
	return b
}

// directlyBelow returns the disk of a partition, the device of a loop device, or the members of any other stacked device.
func directlyBelow(sysfs fs.FS, device string) []string {
	dir := "class/block/" + device
	if _, err := fs.Stat(sysfs, dir+"/partition"); err == nil {
		target, _ := fs.ReadLink(sysfs, dir) //nolint:errcheck // it fails only if the device has just been removed
		return []string{path.Base(path.Dir(target))}
	}
	if file, err := fs.ReadFile(sysfs, dir+"/loop/backing_file"); err == nil && strings.HasPrefix(string(file), "/dev/") {
		return []string{path.Base(strings.TrimSpace(string(file)))}
	}
	return entryNames(sysfs, dir+"/slaves")
}

func entryNames(sysfs fs.FS, dir string) (names []string) {
	entries, _ := fs.ReadDir(sysfs, dir) //nolint:errcheck // not every device has it
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}

// Replication says how the device is related to DRBD, as the predicate of a sentence, or returns "".
func (b Backend) Replication() string {
	switch {
	case b.DRBD != "":
		return "is replicated by DRBD (" + b.DRBD + ")"
	case b.Backs != "":
		return "is the backing device of DRBD (" + b.Backs + ")"
	}
	return ""
}

// Unsuitable returns why sanlock must not use the device, with a remedy, or nil. It needs the result of Host.Backend.
func (b Backend) Unsuitable() error {
	if relation := b.Replication(); relation != "" {
		return fmt.Errorf("it %s, and %s; use a LUN that all hosts access directly", relation, DRBDRisk)
	}
	for _, image := range b.Images {
		if err := image.unsuitable(b.timing.Patience()); err != nil {
			return err
		}
	}
	return nil
}

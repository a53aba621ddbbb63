package domain

import (
	"slices"
	"strings"

	"virtlvm/internal/base/model"
)

// maxName is the maximum name length in LVM and device-mapper, in bytes.
const maxName = 127

// validName reports whether s is a valid VG or LV name (lvm(8), VALID NAMES). A valid name never starts with a dash,
// so it cannot be mistaken for an option.
func validName(s string) bool {
	if s == "" || s == "." || s == ".." || s[0] == '-' || len(s) > maxName {
		return false
	}
	return !slices.ContainsFunc([]byte(s), func(c byte) bool { return !alphanumeric(c) && !strings.ContainsRune("+_.-", rune(c)) })
}

func alphanumeric(c byte) bool {
	return c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
}

// splitMapper splits a device-mapper name of the form VG-LV, or VG-LV-LAYER for internal devices, in which dashes
// within names are doubled. It returns false if the name cannot belong to an LV.
func splitMapper(name string) (ref Ref, layer string, ok bool) {
	var parts [3]strings.Builder
	n := 0
	for i := 0; i < len(name); i++ {
		if name[i] == '-' {
			if i+1 == len(name) || name[i+1] != '-' {
				if n++; n == len(parts) {
					return Ref{}, "", false
				}
				continue
			}
			i++
		}
		parts[n].WriteByte(name[i])
	}
	ref = Ref{VG: parts[0].String(), LV: parts[1].String()}
	if !validName(ref.VG) || !validName(ref.LV) || n == 2 && parts[2].Len() == 0 {
		return Ref{}, "", false
	}
	return ref, parts[2].String(), true
}

// lvmPrefix starts the dm UUID of every LVM device.
const lvmPrefix = "LVM-"

// SplitDMUUID parses the dm UUID of a logical volume: "LVM-" followed by the VG and LV UUIDs, each 32 characters
// without dashes. It returns false for other devices, including internal LVM devices with a suffix such as "-real" or
// "-tpool".
func SplitDMUUID(s string) (model.VolumeID, bool) {
	for _, c := range []byte(strings.TrimPrefix(s, lvmPrefix)) {
		// LVM's own check also allows the last two (lib/uuid/uuid.c).
		if !alphanumeric(c) && c != '!' && c != '#' {
			return model.VolumeID{}, false
		}
	}
	return model.ParseDMUUID(s)
}

// notVG reports whether /dev/NAME is a kernel or udev directory, which LVM also rejects as a VG name.
func notVG(name string) bool {
	switch name {
	case "accel", "bcache", "block", "bsg", "bus", "cciss", "char", "cpu", "disk", "dma_heap", "drbd", "dri",
		"dvb", "etherd", "fd", "hugepages", "ida", "infiniband", "input", "loop", "mapper", "md", "mem", "mqueue",
		"nbd", "net", "pts", "raw", "rbd", "serial", "shm", "snd", "ublk", "usb", "v4l", "vfio", "virtio-ports",
		"xen", "zvol":
		return true
	}
	return false
}

package lun

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// RequireBlank fails unless every device is known to be unused, free of signatures, and suitable for a shared VG. forLeases
// means that it is to be the first of a VG.
func (h Host) RequireBlank(ctx context.Context, devices []string, forLeases bool) error {
	all, err := h.list(ctx)
	if err != nil {
		return err
	}
	seen := map[int]bool{}
	for _, device := range devices {
		i := h.index(all, device)
		switch {
		case i < 0:
			return api.Errorf(api.KindNotFound, "%q is not a block device; specify a full path as listed by 'lsblk --paths'", device)
		case seen[i]:
			return api.Errorf(api.KindBadRequest, "device %s is specified more than once", all[i].Name)
		}
		seen[i] = true
		if err := h.checkBlank(ctx, all, all[i], device, forLeases); err != nil {
			return api.WrapError(api.KindInUse, fmt.Sprintf("cannot use %s for a volume group: %v", device, err), err)
		}
	}
	return nil
}

// checkBlank examines d, which the user has named device. The faults that have a remedy come last, so that nobody
// reconfigures a device in vain.
func (h Host) checkBlank(ctx context.Context, all []blockDevice, d blockDevice, device string, forLeases bool) error {
	backend := h.backendOf(filepath.Base(d.Kernel))
	if backend.Replication() != "" {
		return backend.Unsuitable()
	}
	if err := h.checkPaths(all, d); err != nil {
		return err
	}
	if err := d.checkUnused(all); err != nil {
		return err
	}
	if err := h.checkSignatures(ctx, device); err != nil {
		return err
	}
	if err := checkHeader(h.Resolve(device)); err != nil {
		return err
	}
	if err := d.checkSize(forLeases); err != nil {
		return err
	}
	if err := h.checkMappedOnce(all, d); err != nil {
		return err
	}
	if err := backend.Unsuitable(); err != nil {
		return err
	}
	return h.checkDriver(ctx, d.Kernel)
}

// checkMappedOnce rejects an RBD image with two devices, which LVM would report as duplicates.
func (h Host) checkMappedOnce(all []blockDevice, d blockDevice) error {
	id := h.rbdWWID(d)
	for _, other := range all {
		if id != "" && other.Kernel != d.Kernel && h.rbdWWID(other) == id {
			return fmt.Errorf("the same image is also mapped as %s; run %s", other.Name, api.Advise("rbd device unmap %s", other.Name))
		}
	}
	return nil
}

// checkPaths rejects a single path to a LUN that has several, and a partition on such a path.
func (h Host) checkPaths(all []blockDevice, d blockDevice) error {
	multipath := d.FSType == "mpath_member"
	for _, other := range all {
		switch {
		case other.Type == "mpath" && other.Parent == d.Kernel:
			return fmt.Errorf("it is one path of a multipath device; use %s", other.Name)
		case d.Type == "part" && other.Kernel == d.Parent:
			return h.checkPaths(all, other)
		case d.Type == "disk" && other.Type == "disk" && d.WWN != "" && other.WWN == d.WWN && other.Kernel != d.Kernel:
			multipath = true
		}
	}
	if multipath {
		return fmt.Errorf("it is one of several paths to the same LUN, which has no multipath device; "+
			"on every host, start multipathd and run %s, then use the WWID or the device in /dev/mapper",
			api.Advise("multipath -a %s && multipathd reconfigure", cmp.Or(h.wwid(all, d), d.Name)))
	}
	return nil
}

func (d blockDevice) checkUnused(all []blockDevice) error {
	for _, child := range all {
		switch {
		case child.Parent != d.Kernel:
		case child.Type == "part":
			return fmt.Errorf("it contains partition %s; choose an empty device", child.Name)
		default:
			return fmt.Errorf("it is in use by %s; choose an empty device", child.Name)
		}
	}
	switch {
	case d.Mountpoint != "":
		return fmt.Errorf("it is mounted on %s; choose an empty device", d.Mountpoint)
	case d.ReadOnly:
		return errors.New("it is read-only; give this host write access to the LUN")
	case !slices.Contains([]string{"disk", "mpath", "part", "crypt", "loop"}, d.Type):
		return fmt.Errorf("a device of type %s cannot be shared between hosts; use the LUN or its multipath device", d.Type)
	}
	return nil
}

// checkSize prevents a vgcreate that would fail after writing its metadata.
func (d blockDevice) checkSize(forLeases bool) error {
	needMiB := int64(metadataMiB + 8) // with the alignment and one extent
	if forLeases && d.SectorSize == 4096 {
		needMiB += 1024
	} else if forLeases {
		needMiB += 256
	}
	if d.Size < needMiB<<20 {
		return fmt.Errorf("it is too small (%d MiB), because LVM's own data needs %d MiB; choose a larger device", d.Size>>20, needMiB)
	}
	return nil
}

// checkSignatures probes the device itself: the udev data that lsblk shows misses writes by other hosts.
func (h Host) checkSignatures(ctx context.Context, device string) error {
	out, err := h.output(ctx, "wipefs", "--no-act", "--noheadings", "--output", "TYPE", device)
	if err != nil {
		return fmt.Errorf("cannot probe it for signatures: %w", err)
	}
	if types := slices.Compact(strings.Fields(out)); len(types) > 0 {
		return fmt.Errorf("it has a signature (%s); choose an empty device or, if no host needs its contents, erase it with wipefs(8)", strings.Join(types, ", "))
	}
	return nil
}

// checkHeader detects formats that wipefs does not recognize. O_EXCL fails if the kernel has claimed the device.
func checkHeader(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_EXCL, 0)
	if err != nil {
		return err
	}
	header := make([]byte, 512)
	_, err = io.ReadFull(f, header)
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("cannot read it: %w", err)
	}
	for magic, format := range map[string]string{
		"QFI\xfb": "qcow2", "QED\x00": "QED", "KDMV": "VMDK", "vhdxfile": "VHDX", "conectix": "VHD", "<<< ": "VDI",
		"\x10\x20\x21\x12": "sanlock lockspace", "\x10\x20\x15\x06": "sanlock lease", "SBD_SBD_": "SBD",
	} {
		if bytes.HasPrefix(header, []byte(magic)) {
			return fmt.Errorf("it has a signature (%s); choose an empty device", format)
		}
	}
	return nil
}

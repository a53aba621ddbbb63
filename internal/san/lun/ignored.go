package lun

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/base/run"
)

// Ignored is the storage that LVM does not see because it does not know the driver.
type Ignored struct {
	Drivers []Driver // each has a disk that could hold a volume group
	PVs     []IgnoredPV
}

// IgnoredPV is a physical volume on a device of such a driver.
type IgnoredPV struct {
	UUID     string `json:"pv_uuid"`
	Name     string `json:"pv_name"`
	VG       string `json:"vg_name"`
	LockType string `json:"vg_lock_type"`
	Driver   string `json:"-"`
}

// IsShared reports whether its VG uses lvmlockd. Any other may well belong to a guest that has the whole device.
func (pv IgnoredPV) IsShared() bool { return pv.LockType == "sanlock" || pv.LockType == "dlm" }

// Ignored reads the devices of unknown drivers without locks. It runs no program on a host that has none.
func (h Host) Ignored(ctx context.Context) (Ignored, error) {
	h.patience = run.DefaultTimeout
	unknown, err := h.UnknownDrivers(ctx, func(d Driver) bool { return slices.ContainsFunc(d.Devices, h.isFixedDisk) })
	if err != nil || len(unknown) == 0 {
		return Ignored{}, err
	}

	h.Assumed = slices.Concat(h.Assumed, unknown)
	h.Runner, err = h.LVMRunner(ctx)
	if err != nil {
		return Ignored{}, err
	}
	pvs, err := report[IgnoredPV](ctx, h, "-o", "pv_uuid,pv_name,vg_name,vg_lock_type", "--shared", "--foreign", "--nolocking",
		"--devicesfile", "")
	if err != nil {
		return Ignored{}, err
	}

	ignored := Ignored{Drivers: unknown}
	for _, pv := range pvs {
		if i := slices.IndexFunc(unknown, func(d Driver) bool { return h.Drives(d, pv.Name) }); i >= 0 {
			pv.Driver = unknown[i].Name
			ignored.PVs = append(ignored.PVs, pv)
		}
	}
	return ignored, nil
}

// isFixedDisk excludes optical drives, and the empty devices that some drivers create in advance.
func (h Host) isFixedDisk(kernel string) bool {
	if _, err := os.Stat(filepath.Join(h.Root, "/dev", kernel)); err != nil {
		return false
	}
	return h.attribute(kernel, "removable") != "1" && h.attribute(kernel, "size") != "0"
}

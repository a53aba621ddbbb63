package lun

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// LeaseVolume is the hidden volume with the leases of a VG.
const LeaseVolume = "lvmlock"

// MetadataOption gives a new physical volume a metadata area of metadataMiB (decision 84).
const (
	MetadataOption = "--metadatasize=128m"
	metadataMiB    = 128
)

// PV is a physical volume. Sizes are in bytes.
type PV struct {
	UUID   string `json:"pv_uuid"`
	VG     string `json:"vg_name"`
	VGTags string `json:"vg_tags"`
	Attr   string `json:"pv_attr"`
	Start  int64  `json:"pe_start,string"`
	Size   int64  `json:"pv_size,string"`
	Used   int64  `json:"pv_used,string"`
	Name   string `json:"pv_name"`
	// Device is zero if this host does not see it.
	Device Device `json:"device"`
}

// Allocatable reports whether volumes may get space on it.
func (pv PV) Allocatable() bool { return strings.HasPrefix(pv.Attr, "a") }

// Problem returns why this host cannot use all of it, or "".
func (pv PV) Problem() string {
	switch {
	case pv.Device.Path == "":
		return "LVM does not see the LUN"
	case pv.VG != "" && pv.Device.Size < pv.Start+pv.Size:
		return "the device has an old, smaller size"
	}
	return ""
}

func report[T any](ctx context.Context, h Host, args ...string) (rows []T, _ error) {
	var doc struct{ Report []map[string][]T }
	out, err := h.output(ctx, append([]string{"pvs", "--reportformat", "json", "--units", "b", "--nosuffix"}, args...)...)
	if err == nil {
		err = json.Unmarshal([]byte(out), &doc)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the physical volumes: %w", err)
	}
	for _, part := range doc.Report {
		rows = slices.Concat(rows, part["pv"], part["pvseg"])
	}
	return rows, nil
}

// PVs lists the physical volumes, including the missing ones of a visible VG.
func (h Host) PVs(ctx context.Context) ([]PV, error) {
	pvs, err := report[PV](ctx, h, "-o", "pv_uuid,vg_name,vg_tags,pv_attr,pe_start,pv_size,pv_used,pv_name")
	if err != nil {
		return nil, err
	}
	all, err := h.list(ctx)
	for i, pv := range pvs {
		pvs[i].Device = h.describe(all, pv.Name)
	}
	return pvs, err
}

// Residents returns the names of the LVs that have extents on a physical volume, including hidden ones.
func (h Host) Residents(ctx context.Context, pv PV) (names []string, _ error) {
	rows, err := report[map[string]string](ctx, h, "--segments", "-o", "lv_name", pv.Name)
	for _, row := range rows {
		if name := strings.Trim(row["lv_name"], "[]"); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, err
}

// devicesFile returns the content of LVM's devices file, if this host uses one. It must not be created, because that
// would hide all other devices.
func (h Host) devicesFile(ctx context.Context) (content string, used bool, _ error) {
	settings, err := lvm.New(h.Runner, h.Root).Config(ctx, "devices/use_devicesfile", "devices/devicesfile")
	data, missing := os.ReadFile(filepath.Join(h.Root, "/etc/lvm/devices", strings.Trim(settings["devicesfile"], `"`)))
	return string(data), settings["use_devicesfile"] == "1" && missing == nil, err
}

// Admit adds a device to LVM's devices file. It fails if LVM would ignore the device anyway.
func (h Host) Admit(ctx context.Context, d Device) error {
	if err := h.checkDriver(ctx, d.Path); err != nil {
		return err
	}
	if _, used, err := h.devicesFile(ctx); !used {
		return err
	}
	return h.Run(ctx, "lvm", "lvmdevices", "--yes", "--adddev", d.Path) // Debian has no lvmdevices link
}

// Dismiss removes a former physical volume from LVM's devices file.
func (h Host) Dismiss(ctx context.Context, pvUUID string) error {
	id := strings.ReplaceAll(pvUUID, "-", "")
	if content, used, err := h.devicesFile(ctx); !used || !strings.Contains(content, "PVID="+id) {
		return err
	}
	return h.Run(ctx, "lvm", "lvmdevices", "--yes", "--delpvid", id)
}

// GlobalLock returns the VG in which this host takes LVM's global lock, or "".
func (h Host) GlobalLock(ctx context.Context) (vg string, _ error) {
	all, _, err := lease.New(h.Runner, h.Root+"/dev", nil).Lockspaces(ctx)
	for _, l := range all {
		if l.GlobalLock {
			vg = l.VG
		}
	}
	return vg, err
}

// LVMVersion returns a version such as "2.03.31".
func (h Host) LVMVersion(ctx context.Context) (string, error) {
	return lvm.New(h.Runner, h.Root).Version(ctx)
}

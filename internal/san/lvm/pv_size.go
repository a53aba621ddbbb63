package lvm

import (
	"fmt"
	"regexp"

	"virtlvm/internal/api"
)

// pvSizeFields are the report fields of PVSize.
const pvSizeFields = "pe_start,pv_size,dev_size"

// shortDevice matches the warning of check_pv_dev_sizes in LVM's metadata.c.
var shortDevice = regexp.MustCompile(`^WARNING: Device (\S+) has size of \d+ sectors which is smaller than corresponding PV size`)

// PVSize compares a PV with its device on this host. All values are in bytes, and 0 if unknown.
type PVSize struct {
	Start, End int64 // of the extents, according to the metadata
	DeviceSize int64
}

func pvSizeOf(pv row) PVSize {
	start, _ := pv.bytes("pe_start")  //nolint:errcheck // 0 if unknown
	size, _ := pv.bytes("pv_size")    //nolint:errcheck // 0 if unknown
	device, _ := pv.bytes("dev_size") //nolint:errcheck // 0 if unknown
	return PVSize{Start: start, End: start + size, DeviceSize: device}
}

// IsShort reports whether the device ends before the last extent, as on a host that has missed the growth of a LUN.
func (s PVSize) IsShort() bool { return s.DeviceSize > 0 && s.DeviceSize < s.End }

// Shortfall describes a device that is short.
func (s PVSize) Shortfall() string {
	return fmt.Sprintf("its size is %s on this host, smaller than the %s that LVM uses", api.FormatSize(s.DeviceSize), api.FormatSize(s.End))
}

// RescanRemedy is the remedy for a device that is short.
func RescanRemedy(vg string) string {
	return "run " + api.Advise("virtlvm vg grow %s", vg).String() + ", which rescans its LUNs on all hosts"
}

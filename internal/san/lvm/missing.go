package lvm

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// unknownDevice is LVM's name for the device of a PV that this host does not see.
const unknownDevice = "[unknown]"

var (
	absentPV  = regexp.MustCompile(`^WARNING: VG \S+ is missing PV (.*)\.$`)
	flaggedPV = regexp.MustCompile(`^WARNING: VG (\S+) was missing PV (\S+) \S+\.$`)
)

// missingPVs collects LVM's warnings about the PVs of a VG.
type missingPVs struct {
	absent  []string // UUID and last device of each
	flagged []string // devices; see Member.Flagged
	vg      string   // of the flagged ones
}

// read reports whether a line is such a warning.
func (m *missingPVs) read(line string) bool {
	if match := absentPV.FindStringSubmatch(line); match != nil {
		m.absent = appendNew(m.absent, match[1])
		return true
	}
	if match := flaggedPV.FindStringSubmatch(line); match != nil {
		m.vg = match[1]
		m.flagged = appendNew(m.flagged, match[2])
		return true
	}
	return false
}

func appendNew(list []string, entry string) []string {
	if slices.Contains(list, entry) {
		return list
	}
	return append(list, entry)
}

// reason explains a refusal. Absent PVs come first, because the repair of the flagged ones would flag them.
func (m *missingPVs) reason() string {
	if len(m.absent) == 0 && len(m.flagged) > 0 {
		return "LVM has marked " + strings.Join(m.flagged, " and ") + " as missing, although this host sees it; run '" +
			RestoreMissing(m.vg, m.flagged) + "'"
	}
	text := "a physical volume is missing"
	if len(m.absent) > 0 {
		text += ": " + strings.Join(m.absent, ", ")
	}
	return text + "; restore the path to it, and check 'pvs' and the devices file or filter in lvm.conf"
}

// LacksPV reports whether a change was refused because a PV of its VG is missing.
func LacksPV(err error) bool {
	_, refused := errors.AsType[*run.IncompleteVGError](err)
	return refused
}

// RestoreMissing returns the command line that clears the flag MISSING of some PVs of a VG.
func RestoreMissing(vg string, devices []string) string {
	return api.CommandLine("vgextend --restoremissing %s %s", vg, devices)
}

// Member is a PV of a VG, as this host sees it.
type Member struct {
	UUID   string
	Device string // empty if this host does not see the PV
	// Flagged is set if the PV is visible, but the metadata was written on a host that missed it. LVM then treats it as
	// missing on all hosts.
	Flagged bool
	PVSize
}

// Members lists the PVs of a VG, or nothing if LVM does not see the VG. It takes no lock, so it never waits for another command.
func (l *LVM) Members(ctx context.Context, vg string) ([]Member, error) {
	rows, err := l.reportRows(ctx, "vgs", "pv_uuid,pv_name,pv_attr,"+pvSizeFields, vg, "--nolocking", "--shared")
	if err != nil {
		return nil, err
	}
	var members []Member
	for _, r := range rows {
		uuid, err := r.need("pv_uuid")
		if err != nil {
			return nil, badRow("vgs", err)
		}
		member := Member{UUID: uuid, Flagged: isFlagged(r), PVSize: pvSizeOf(r)}
		if name := r.text("pv_name"); name != unknownDevice {
			member.Device = name
		}
		members = append(members, member)
	}
	return members, nil
}

func isFlagged(pv row) bool {
	return pv.text("pv_name") != unknownDevice && strings.HasSuffix(pv.text("pv_attr"), "m")
}

// OffsetOn returns a place in a volume, in bytes, that lies on a device. The device "" stands for every PV that was missing
// when the volume was listed.
func OffsetOn(v model.Volume, device string) (offset int64, found bool) {
	if device == "" {
		device = unknownDevice
	}
	for _, s := range v.Segments {
		for stripe, area := range strings.Split(s.Devices, ",") {
			if strings.HasPrefix(area, device+"(") {
				return s.Start + int64(stripe)*s.Stripe, true
			}
		}
	}
	return 0, false
}

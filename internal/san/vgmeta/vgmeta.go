// Package vgmeta reads copies of a volume group's metadata: LVM's backup and archive files, and the text on a LUN.
// It works when LVM no longer sees the VG, and never writes to a LUN.
package vgmeta

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/lvmtext"
)

// Sector is the unit of sizes in the metadata and in device-mapper's tables, in bytes.
const Sector = 512

// Metadata is one version of a VG. Sizes and offsets are in bytes.
type Metadata struct {
	Name, UUID string
	Seqno      int64
	LockType   string // "" for a VG that is not shared
	Written    time.Time
	Command    string // that wrote the copy
	PVs        []PV
	LVs        []LV
	// Raw is the text in the format that LVM stores on a LUN.
	Raw string
}

// PV is a physical volume.
type PV struct {
	UUID       string
	Hint       string // its device on the host that wrote the copy
	Start, End int64  // of its extents
	Missing    bool   // LVM has flagged it
}

// LV is a logical volume.
type LV struct {
	Name, UUID string
	Size       int64
	Lease      int64 // offset in the lease volume; 0 if it has no sanlock lease
	Areas      []Area
}

// Area is a run of extents that a volume has on a physical volume.
type Area struct {
	PV           string // UUID
	Start, Size  int64  // on the physical volume
	VolumeOffset int64  // -1 unless the segment is linear
}

// Locate returns the physical volume and the position of a byte in a linear segment.
func (lv LV) Locate(offset int64) (pv string, at int64, ok bool) {
	for _, a := range lv.Areas {
		if a.VolumeOffset >= 0 && a.VolumeOffset <= offset && offset < a.VolumeOffset+a.Size {
			return a.PV, a.Start + offset - a.VolumeOffset, true
		}
	}
	return "", 0, false
}

// Find returns the first volume that matches.
func (m *Metadata) Find(match func(LV) bool) (LV, bool) {
	i := slices.IndexFunc(m.LVs, match)
	if i < 0 {
		return LV{}, false
	}
	return m.LVs[i], true
}

// VolumesBefore returns the names of the volumes that have extents before an offset of a physical volume.
func (m *Metadata) VolumesBefore(pv string, end int64) (names []string) {
	for _, lv := range m.LVs {
		if slices.ContainsFunc(lv.Areas, func(a Area) bool { return a.PV == pv && a.Start < end }) {
			names = append(names, lv.Name)
		}
	}
	return names
}

var uuidPattern = regexp.MustCompile(`^[0-9A-Za-z]{6}(-[0-9A-Za-z]{4}){5}-[0-9A-Za-z]{6}$`)

// Parse reads a backup file, or the text on a LUN. The names and UUIDs of the VG and its PVs are safe in a shell.
func Parse(text string) (*Metadata, error) {
	root, err := lvmtext.Parse(text)
	if err != nil {
		return nil, err
	}
	if len(root.Sections) != 1 || root.Text("contents") != "Text Format Volume Group" {
		return nil, errors.New("it is not the complete metadata of a volume group")
	}
	vg := root.Sections[0]
	m := &Metadata{
		Name: vg.Name, UUID: vg.Text("id"), Seqno: vg.Number("seqno"), LockType: vg.Text("lock_type"),
		Written: time.Unix(root.Number("creation_time"), 0).UTC(), Command: commandIn(root.Text("description")), Raw: rawText(text, vg),
	}
	if err := lvm.CheckVG(m.Name); err != nil {
		return nil, err
	}
	extent := vg.Number("extent_size") * Sector
	if !uuidPattern.MatchString(m.UUID) || m.Seqno < 0 || extent <= 0 {
		return nil, errors.New("the id, seqno or extent_size of the volume group is invalid")
	}

	pvs := map[string]PV{}
	for _, s := range vg.Children("physical_volumes") {
		pv, err := parsePV(s, extent)
		if err != nil {
			return nil, err
		}
		pvs[s.Name] = pv
		m.PVs = append(m.PVs, pv)
	}
	if len(m.PVs) == 0 {
		return nil, errors.New("it has no physical volume")
	}
	for _, s := range vg.Children("logical_volumes") {
		lv, err := parseLV(s, extent, pvs)
		if err != nil {
			return nil, err
		}
		m.LVs = append(m.LVs, lv)
	}
	return m, nil
}

// commandIn shortens a description such as "Created *before* executing 'COMMAND'" to the command, without virtlvm's settings.
func commandIn(description string) string {
	_, command, _ := strings.Cut(description, "'")
	command, _, _ = strings.Cut(strings.TrimSuffix(command, "'"), " --config ")
	return command
}

func parsePV(s *lvmtext.Section, extent int64) (PV, error) {
	pv := PV{UUID: s.Text("id"), Hint: s.Text("device"), Start: s.Number("pe_start") * Sector}
	pv.End = pv.Start + s.Number("pe_count")*extent
	pv.Missing = slices.Contains(s.Values["flags"], "MISSING") || slices.Contains(s.Values["status"], "MISSING")
	if !uuidPattern.MatchString(pv.UUID) || pv.Start <= 0 || pv.End < pv.Start {
		return PV{}, fmt.Errorf("physical volume %s is invalid", s.Name)
	}
	return pv, nil
}

func parseLV(s *lvmtext.Section, extent int64, pvs map[string]PV) (LV, error) {
	lv := LV{Name: s.Name, UUID: s.Text("id")}
	if _, offset, found := strings.Cut(s.Text("lock_args"), ":"); found {
		lv.Lease = max(0, lvmtext.Number(offset))
	}
	for _, segment := range s.Sections {
		start := segment.Number("start_extent") * extent
		size := segment.Number("extent_count") * extent
		if start < 0 || size < 0 {
			return LV{}, fmt.Errorf("%s of volume %s is invalid", segment.Name, s.Name)
		}
		lv.Size += size

		// Pairs of a PV and its first extent. Other types of segments consist of hidden volumes.
		stripes := segment.Values["stripes"]
		count := int64(len(stripes) / 2)
		if count > 1 {
			start = -1
		}
		for i := range count {
			if pv, isPV := pvs[stripes[2*i]]; isPV {
				lv.Areas = append(lv.Areas, Area{pv.UUID, pv.Start + lvmtext.Number(stripes[2*i+1])*extent, size / count, start})
			}
		}
	}
	return lv, nil
}

// rawText puts the VG's section first, and drops indentation and comments, which would fill a small metadata area. pvck
// can convert a backup file too, but splits lines of more than 4095 bytes, such as a long list of tags.
func rawText(text string, vg *lvmtext.Section) string {
	if vg.Start == 0 {
		return text
	}
	var raw strings.Builder
	for line := range strings.Lines(text[vg.Start:vg.End]) {
		line, _, _ = strings.Cut(line, "\t#")
		raw.WriteString(strings.TrimSpace(line) + "\n")
	}
	return raw.String() + strings.TrimSpace(text[:vg.Start]+text[vg.End:]) + "\n\n"
}

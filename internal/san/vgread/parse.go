package vgread

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/lvmtext"
)

const (
	physicalVolumes = "physical_volumes"
	logicalVolumes  = "logical_volumes"
)

// maxExtents bounds counts of extents, and their size in sectors. LVM stores both in 32 bits.
const maxExtents = 1<<32 - 1

// vocabulary lists what a kind of section may contain, between spaces. Each word is either interpreted here, or has no effect
// on the reports. See export.c and flags.c in lvm2's lib/format_text.
type vocabulary struct{ fields, flags string }

var (
	vgWords = vocabulary{
		fields: " id seqno format status flags tags system_id lock_type lock_args pr extent_size max_lv max_pv allocation_policy" +
			" profile metadata_copies ",
		flags: " READ WRITE WRITE_LOCKED RESIZEABLE NOAUTOACTIVATE ",
	}
	pvWords = vocabulary{
		fields: " id device device_id_type device_id status flags tags dev_size pe_start pe_count ba_start ba_size ",
		flags:  " ALLOCATABLE ",
	}
	lvWords = vocabulary{
		fields: " id status flags tags creation_time creation_host lock_args allocation_policy profile read_ahead major minor" +
			" segment_count ",
		flags: " READ WRITE WRITE_LOCKED VISIBLE FIXED_MINOR ACTIVATION_SKIP NOAUTOACTIVATE ",
	}
	segmentWords = vocabulary{fields: " start_extent extent_count type tags stripe_count stripes "}
)

func (v vocabulary) check(s *lvmtext.Section) error {
	for field := range s.Values {
		if !hasWord(v.fields, field) {
			return fmt.Errorf("%q has the field %q", s.Name, field)
		}
	}
	for _, flag := range flagsOf(s) {
		if !hasWord(v.flags, flag) {
			return fmt.Errorf("%q has the flag %q", s.Name, flag)
		}
	}
	return nil
}

func hasWord(list, word string) bool {
	return !strings.Contains(word, " ") && strings.Contains(list, " "+word+" ")
}

// flagsOf joins the flags that every release of LVM must know with those that it may ignore.
func flagsOf(s *lvmtext.Section) []string {
	return slices.Concat(s.Values["status"], s.Values["flags"])
}

// sortedTags returns nil if there are none.
func sortedTags(s *lvmtext.Section) []string {
	return slices.Compact(slices.Sorted(slices.Values(s.Values["tags"])))
}

// parseOutline returns the section of the VG.
func parseOutline(raw string) (*lvmtext.Section, error) {
	root, err := lvmtext.Outline(raw, logicalVolumes)
	if err != nil {
		return nil, fmt.Errorf("cannot parse the text: %w", err)
	}
	if len(root.Sections) != 1 || root.Text("contents") != "Text Format Volume Group" || root.Number("version") != 1 {
		return nil, errors.New("the text has an unknown format")
	}
	return root.Sections[0], nil
}

// parse interprets a text of a sanlock VG that has passed checkBound.
func (t *text) parse() (*Metadata, error) {
	vg, err := t.parseVG()
	if err != nil {
		return nil, err
	}
	m := &Metadata{Version: t.version, VG: vg, Sequence: t.outline.Number("seqno"), DataStarts: map[string]int64{}}
	devices, err := t.parsePVs(m)
	if err != nil {
		return nil, err
	}
	parsed, err := t.parseVolumes()
	if err != nil {
		return nil, err
	}
	if err := m.addVolumes(parsed, devices); err != nil {
		return nil, err
	}
	return m, nil
}

// parseVG returns what does not depend on the PVs or the volumes.
func (t *text) parseVG() (lvm.VG, error) {
	s := t.outline
	if err := vgWords.check(s); err != nil {
		return lvm.VG{}, err
	}
	for i, sub := range s.Sections {
		isExpected := (i == 0 && sub.Name == physicalVolumes) || (i == 1 && sub.Name == logicalVolumes)
		if !isExpected || len(sub.Values) > 0 {
			return lvm.VG{}, fmt.Errorf("it has the unknown section %q", sub.Name)
		}
	}
	if s.Text("system_id") != "" {
		return lvm.VG{}, errors.New("it has a system ID")
	}
	extent := s.Number("extent_size")
	hasExtent := extent > 0 && extent <= maxExtents
	if !hasExtent || s.Text("id") == "" || s.Number("seqno") < 0 {
		return lvm.VG{}, errors.New("its id, seqno or extent_size is invalid")
	}
	attr, err := attributes(s)
	if err != nil {
		return lvm.VG{}, err
	}
	vg := lvm.VG{
		Name: t.vg, UUID: strings.Clone(s.Text("id")), LockType: model.LockSanlock, ExtentSize: extent * sector, Attr: attr,
		Autoactivation: !slices.Contains(flagsOf(s), "NOAUTOACTIVATE"), PVs: len(t.members),
		MetadataArea: maxOffset, MetadataFree: maxOffset,
	}
	for _, tag := range sortedTags(s) {
		vg.Tags = append(vg.Tags, strings.Clone(tag))
	}
	for _, a := range t.areas {
		vg.MetadataArea = min(vg.MetadataArea, signed(a.Size)/sector*sector)
		vg.MetadataFree = min(vg.MetadataFree, a.free())
	}
	return vg, nil
}

// attributes returns vg_attr of a complete, shared VG. Newer releases of LVM append the host's state of persistent reservations.
func attributes(vg *lvmtext.Section) (string, error) {
	policies := map[string]string{"normal": "n", "contiguous": "c", "cling": "l", "anywhere": "a"}
	policy, isKnown := policies[cmp.Or(vg.Text("allocation_policy"), "normal")]
	if !isKnown {
		return "", errors.New("it has an unknown allocation policy")
	}
	flags := flagsOf(vg)
	access := "r"
	if slices.Contains(flags, "WRITE") || slices.Contains(flags, "WRITE_LOCKED") {
		access = "w"
	}
	resizable := "-"
	if slices.Contains(flags, "RESIZEABLE") {
		resizable = "z"
	}
	return access + resizable + "--" + policy + "s", nil
}

// parsePVs adds the size of the VG and the starts of its PVs to m, and returns the device for each name by which the segments
// refer to a PV.
func (t *text) parsePVs(m *Metadata) (map[string]string, error) {
	vg := &m.VG
	bound := map[string]string{}
	for _, member := range t.members {
		bound[member.pv] = member.device
	}
	devices := map[string]string{}
	for _, pv := range t.outline.Children(physicalVolumes) {
		if err := pvWords.check(pv); err != nil {
			return nil, err
		}
		extents := pv.Number("pe_count")
		start := pv.Number("pe_start")
		isPossible := start >= 0 && extents >= 0 && extents <= (maxOffset-vg.Size)/vg.ExtentSize
		if !isPossible || len(pv.Sections) > 0 || devices[pv.Name] != "" {
			return nil, fmt.Errorf("PV %q is invalid", pv.Name)
		}
		vg.Size += extents * vg.ExtentSize
		device := cmp.Or(bound[compact(pv.Text("id"))], strings.Clone(pv.Text("device")))
		devices[pv.Name] = device
		m.DataStarts[device] = start * sector
	}
	return devices, nil
}

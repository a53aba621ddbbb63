package vgread

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/lvmtext"
)

// leaseVolume is the only hidden volume of a VG whose volumes are all linear.
const leaseVolume = "lvmlock"

// parsedVolume is what the section of a volume says. It is immutable, and does not depend on the rest of the metadata.
type parsedVolume struct {
	source      string // the section
	name, uuid  string
	isVisible   bool
	leaseOffset int64
	tags        []string
	runs        []run
}

// run is a linear segment. It is measured in extents.
type run struct {
	pv           string // such as "pv0"
	first, count int64
}

// parsedVolumes has the volumes of a version by name.
type parsedVolumes map[string]*parsedVolume

// parseVolumes parses the sections that differ from those of the last parsed version, and returns all, sorted by name.
func (t *text) parseVolumes() ([]*parsedVolume, error) {
	var earlier parsedVolumes
	if last := t.parsed.Load(); last != nil {
		earlier = *last
	}
	sections := t.outline.Children(logicalVolumes)
	byName := make(parsedVolumes, len(sections))
	all := make([]*parsedVolume, 0, len(sections))
	for _, s := range sections {
		source := t.raw[s.Start:s.End]
		volume := earlier[s.Name]
		if volume == nil || volume.source != source {
			var err error
			// The copy keeps a volume that never changes from retaining the whole text.
			if volume, err = parseVolume(strings.Clone(source)); err != nil {
				return nil, fmt.Errorf("volume %q: %w", s.Name, err)
			}
		}
		if byName[volume.name] != nil {
			return nil, fmt.Errorf("volume %q occurs twice", s.Name)
		}
		byName[volume.name] = volume
		all = append(all, volume)
	}
	t.parsed.Store(&byName)
	slices.SortFunc(all, func(a, b *parsedVolume) int { return strings.Compare(a.name, b.name) })
	return all, nil
}

func parseVolume(source string) (*parsedVolume, error) {
	root, err := lvmtext.Parse(source)
	if err != nil {
		return nil, err
	}
	if len(root.Sections) != 1 {
		return nil, errors.New("it is not one section")
	}
	s := root.Sections[0]
	if err := lvWords.check(s); err != nil {
		return nil, err
	}
	volume := &parsedVolume{
		source: source, name: s.Name, uuid: s.Text("id"), isVisible: slices.Contains(flagsOf(s), "VISIBLE"),
		leaseOffset: lvm.LeaseOffset(s.Text("lock_args")), tags: slices.Clip(sortedTags(s)),
	}
	if volume.isVisible == (s.Name == leaseVolume) {
		return nil, errors.New("it is an internal volume")
	}
	if volume.uuid == "" || len(s.Sections) == 0 || s.Number("segment_count") != int64(len(s.Sections)) {
		return nil, errors.New("its id or segment_count is invalid")
	}
	volume.runs, err = parseRuns(s.Sections)
	return volume, err
}

func parseRuns(segments []*lvmtext.Section) (runs []run, _ error) {
	var extents int64
	var previous run
	for _, s := range segments {
		stripes := s.Values["stripes"]
		if s.Text("type") != "striped" || s.Number("stripe_count") != 1 || len(stripes) != 2 {
			return nil, fmt.Errorf("%q is not linear", s.Name)
		}
		if err := segmentWords.check(s); err != nil {
			return nil, err
		}
		next := run{pv: stripes[0], first: lvmtext.Number(stripes[1]), count: s.Number("extent_count")}
		isPossible := next.first >= 0 && next.count > 0 && next.count <= maxExtents-extents
		if !isPossible || s.Number("start_extent") != extents || len(s.Sections) > 0 {
			return nil, fmt.Errorf("%q is invalid", s.Name)
		}
		if next.pv == previous.pv && next.first == previous.first+previous.count {
			return nil, fmt.Errorf("LVM may merge %q with the segment before it", s.Name)
		}
		runs = append(runs, next)
		extents += next.count
		previous = next
	}
	return runs, nil
}

// addVolumes completes the metadata with the visible volumes, and with the space that all volumes leave.
func (m *Metadata) addVolumes(parsed []*parsedVolume, devices map[string]string) error {
	vg := &m.VG
	free := vg.Size / vg.ExtentSize
	for _, volume := range parsed {
		for _, r := range volume.runs {
			free -= r.count
			if devices[r.pv] == "" || free < 0 {
				return fmt.Errorf("volume %q does not lie on the physical volumes", volume.name)
			}
		}
		if volume.isVisible {
			vg.Volumes++
		}
	}
	vg.Free = free * vg.ExtentSize

	m.Volumes = slices.Grow(m.Volumes, vg.Volumes)
	for _, volume := range parsed {
		if volume.isVisible {
			m.Volumes = append(m.Volumes, m.report(volume, devices))
		}
	}
	m.Volumes = slices.Clip(m.Volumes)
	return nil
}

// report returns a volume as lvs reports it.
func (m *Metadata) report(parsed *parsedVolume, devices map[string]string) model.Volume {
	const linear = "linear"
	vg := m.VG
	volume := model.Volume{
		ID: model.VolumeID{VG: vg.UUID, LV: parsed.uuid}, VG: vg.Name, LV: parsed.name, LockType: vg.LockType,
		VGExtentSize: vg.ExtentSize, VGSize: vg.Size, VGFree: vg.Free, VGSequence: m.Sequence,
		SegType: linear, LeaseOffset: parsed.leaseOffset, Tags: parsed.tags, LockLV: parsed.uuid,
		Segments: make([]model.Segment, len(parsed.runs)),
	}
	for i, r := range parsed.runs {
		place := devices[r.pv] + "(" + strconv.FormatInt(r.first, 10) + ")"
		volume.Segments[i] = model.Segment{Type: linear, Start: volume.Size, Size: r.count * vg.ExtentSize, Devices: place}
		volume.Size += volume.Segments[i].Size
	}
	return volume
}

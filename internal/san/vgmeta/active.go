package vgmeta

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/lvmtext"
)

// Active is a volume as the kernel maps it. Its table stems from the metadata, and outlasts it.
type Active struct {
	Name string `json:"name"`
	// VG and LV are UUIDs without dashes; see Compact.
	VG   string `json:"vg"`
	LV   string `json:"lv"`
	Open bool   `json:"open,omitempty"`
	// Size is in bytes. It is 0 for a target that need not have the size of the volume, such as an LVM snapshot.
	Size int64     `json:"size,omitempty"`
	Runs []Mapping `json:"runs,omitempty"`
}

// Mapping is a linear target. Offsets are in bytes.
type Mapping struct {
	VolumeOffset int64  `json:"volume_offset"`
	Device       string `json:"device"` // MAJOR:MINOR
	Start        int64  `json:"start"`
}

// Compact returns a UUID as it appears in device-mapper.
func Compact(uuid string) string { return strings.ReplaceAll(uuid, "-", "") }

// Active lists the active volumes of all VGs with a name, without their internal layers. It runs no LVM command.
func (h Host) Active(ctx context.Context, vg string) (all []Active, _ error) {
	const prefix, uuidLength = "LVM-", 32
	mapper := lvm.New(h.Runner, h.Root+"/sys")
	devices, err := mapper.Devices()
	if err != nil {
		return nil, err
	}
	opens, err := mapper.OpenCounts(ctx)
	if err != nil {
		return nil, err
	}
	res, err := h.Runner.Run(ctx, run.Cmd{Name: "dmsetup", Args: []string{"table"}})
	if err != nil {
		return nil, fmt.Errorf("cannot read the device-mapper tables: %w", err)
	}
	tables := map[string][][]string{}
	for line := range strings.Lines(string(res.Stdout)) {
		name, target, _ := strings.Cut(line, ": ")
		tables[name] = append(tables[name], strings.Fields(target))
	}

	for _, d := range devices {
		group, name, isVolume := lvm.SplitMapperName(d.Name)
		uuids, isLVM := strings.CutPrefix(d.UUID, prefix)
		isVolume = isVolume && isLVM && len(uuids) == 2*uuidLength
		if !isVolume || group != vg {
			continue
		}
		volume := Active{Name: name, VG: uuids[:uuidLength], LV: uuids[uuidLength:], Open: opens[d.UUID] > 0}
		volume.Size, volume.Runs = parseTable(tables[d.Name])
		all = append(all, volume)
	}
	slices.SortFunc(all, func(a, b Active) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// parseTable reads targets of the form START LENGTH TYPE ARGUMENTS, in sectors.
func parseTable(targets [][]string) (size int64, runs []Mapping) {
	for _, f := range targets {
		isLinear := len(f) == 5 && f[2] == lvm.TargetLinear
		keepsSize := len(f) >= 3 && (f[2] == lvm.TargetError || f[2] == lvm.TargetStriped)
		if !isLinear && !keepsSize {
			return 0, nil
		}
		size += lvmtext.Number(f[1]) * Sector
		if isLinear {
			runs = append(runs, Mapping{lvmtext.Number(f[0]) * Sector, f[3], lvmtext.Number(f[4]) * Sector})
		}
	}
	return size, runs
}

package lvm

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// Targets of device-mapper, see dmsetup(8).
const (
	TargetLinear  = "linear"
	TargetStriped = "striped"
	TargetError   = "error" // every read and write fails
)

// Table is the live table of a device: the targets of its segments, in order.
type Table []string

// All reports whether the table is non-empty and uses only the given targets.
func (t Table) All(targets ...string) bool {
	for _, s := range t {
		if !slices.Contains(targets, s) {
			return false
		}
	}
	return len(t) > 0
}

// Table reads the live table of a device by its name under /dev/mapper.
func (l *LVM) Table(ctx context.Context, name string) (Table, error) {
	cmd := run.Cmd{Name: "dmsetup", Args: []string{"table", name}}
	res, err := l.runner.Run(ctx, cmd)
	if err := Classify(cmd, res, err); err != nil {
		return nil, err
	}
	var table Table
	for line := range strings.Lines(string(res.Stdout)) {
		f := strings.Fields(line)
		if len(f) == 0 {
			continue
		}
		// START LENGTH TARGET ARGUMENTS..., in sectors
		if len(f) < 3 || !isNumber(f[0]) || !isNumber(f[1]) {
			return nil, api.Errorf(api.KindInternal, "cannot parse the output of dmsetup table: %q", head([]byte(line)))
		}
		table = append(table, f[2])
	}
	return table, nil
}

func isNumber(s string) bool {
	_, err := strconv.ParseUint(s, 10, 64)
	return err == nil
}

// CutOffCmd returns the dmsetup that fails all I/O on an LV's device, including through open descriptors. It loads and
// activates an error table in one step, so the device is never left suspended. It neither flushes pending I/O nor
// freezes file systems. lvchange -an removes the device, and lvchange --refresh restores it.
func CutOffCmd(vg, lv string) run.Cmd {
	return run.Cmd{Name: "dmsetup", Args: []string{"wipe_table", "--noflush", "--nolockfs", MapperName(vg, lv)}, Err: CheckName(vg + "/" + lv)}
}

// WipeCmd is CutOffCmd for any name under /dev/mapper. It does not wait for udev, which may probe the device.
func WipeCmd(name string) run.Cmd {
	return run.Cmd{Name: "dmsetup", Args: []string{"wipe_table", "--noflush", "--nolockfs", "--noudevsync", name}}
}

// Suspended reports whether a device is suspended, which blocks writes.
func (l *LVM) Suspended(d Device) (bool, error) {
	value, err := attribute(filepath.Join(l.sysRoot, "block"), d.Kernel, "suspended")
	if err != nil {
		return false, fmt.Errorf("cannot determine whether %s is suspended: %w", d.Name, err)
	}
	return value != "0", nil
}

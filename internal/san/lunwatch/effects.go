package lunwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/directio"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// Name identifies the LUN in a message.
func (l LUN) Name() string { return cmp.Or(l.LastDevice, "with the PV UUID "+l.UUID) }

// Unusable reports whether volumes on the LUN fail or wait. LVM can then change nothing in its VG on this host.
func (l LUN) Unusable() bool { return l.Condition != Works && l.Condition != Slow }

// Symptom describes an unusable LUN.
func (l LUN) Symptom() string {
	switch {
	case l.Condition == Hanging:
		return "it does not respond"
	case l.Condition == ReadOnly:
		return "it is read-only"
	case l.ReadErr != nil && !errors.Is(l.ReadErr, fs.ErrNotExist):
		return "reads from it fail"
	}
	return "LVM does not find it"
}

// String says what the host lacks.
func (l LUN) String() string {
	if !l.Unusable() && l.IsShort() {
		return fmt.Sprintf("it cannot use the end of LUN %s of volume group %s (%s)", l.Name(), l.VG, l.Shortfall())
	}
	return fmt.Sprintf("it cannot use LUN %s of volume group %s (%s)", l.Name(), l.VG, l.Symptom())
}

// Unusable returns the LUNs that this host cannot use.
func (w *Watch) Unusable() []LUN {
	return slices.DeleteFunc(slices.Clone(w.LUNs()), func(l LUN) bool { return !l.Unusable() })
}

// CheckVolume fails if a listed volume has extents on a LUN that this host cannot use. It reads nothing.
func (w *Watch) CheckVolume(v model.Volume, writes bool) error {
	for _, l := range w.Unusable() {
		_, onLUN := lvm.OffsetOn(v, l.LastDevice)
		if l.VG == v.VG && onLUN && (writes || l.Condition != ReadOnly) {
			return fmt.Errorf("%s, which has %s", l, v.Name())
		}
	}
	if _, partial := lvm.OffsetOn(v, ""); partial {
		return fmt.Errorf("it misses a LUN of volume group %s, which has %s", v.VG, v.Name())
	}
	return w.checkSizes(v)
}

// HasFailed reports whether I/O to an active volume fails because of its LUN. That needs evidence: a device outlives the
// name by which LVM knows its LUN, and a request that hangs can still succeed.
func (w *Watch) HasFailed(ctx context.Context, v model.Volume, writes bool) bool {
	for _, l := range w.Unusable() {
		if l.VG != v.VG {
			continue
		}
		offset, onLUN := lvm.OffsetOn(v, l.LastDevice)
		if l.Condition == ReadOnly && onLUN && writes {
			return true
		}
		if !onLUN {
			offset, onLUN = lvm.OffsetOn(v, "")
		}
		if l.Condition == Missing && onLUN && w.readFails(ctx, v, offset) {
			return true
		}
	}
	return false
}

func (w *Watch) readFails(ctx context.Context, v model.Volume, offset int64) bool {
	device := filepath.Join(w.Root, "/dev/mapper", lvm.MapperName(v.VG, v.LV))
	failed, err := directio.Await(ctx, slowRead, func(context.Context) (bool, error) { return readBlock(device, offset) != nil, nil })
	return err == nil && failed
}

// Problems returns the alarms about the LUNs of a host.
func (w *Watch) Problems(host string) (problems []*alarm.Problem) {
	responds := map[string]bool{} // by VG
	for _, l := range w.LUNs() {
		if l.Condition != Missing && l.Condition != Hanging {
			responds[l.VG] = true
		}
	}

	flagged := map[string][]string{} // devices by VG
	incomplete := map[string]bool{}
	var vgs []string
	for _, l := range w.LUNs() {
		about := alarm.About{Name: l.Name(), VG: l.VG}
		switch {
		case !responds[l.VG]: // the alarms about the whole VG cover it
			incomplete[l.VG] = true
		case l.Unusable():
			incomplete[l.VG] = true
			about.Detail = l.Symptom()
			about.Remedy = l.remedy()
			problems = append(problems, alarm.LUN.Raise(about))
		case l.IsShort():
			problems = append(problems, l.shortProblem())
		case l.Condition == Slow:
			problems = append(problems, alarm.LUNSlow.Raise(about))
		}
		if l.Flagged {
			flagged[l.VG] = append(flagged[l.VG], l.Device)
			vgs = append(vgs, l.VG)
		}
	}

	for _, vg := range slices.Compact(vgs) {
		if incomplete[vg] { // the remedy would flag the LUN that this host misses
			continue
		}
		remedy := fmt.Sprintf("on %s, run '%s'", host, lvm.RestoreMissing(vg, flagged[vg]))
		problems = append(problems, alarm.Frozen.Raise(alarm.About{VG: vg, Remedy: remedy}))
	}
	return problems
}

func (l LUN) remedy() string {
	if l.Condition == ReadOnly {
		return "give this host write access to it on the array, and rescan it"
	}
	return "restore the path to it, and check 'pvs' and the devices file or filter in lvm.conf; " +
		"if it is lost, see 'Lost storage' in /usr/share/doc/virtlvm/how-to/recover-from-a-disaster.md"
}

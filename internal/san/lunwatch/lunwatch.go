// Package lunwatch finds the LUNs of the managed VGs that this host cannot use. sanlock notices only the loss of the LUN
// with the leases, and LVM does not answer while any LUN hangs, so the package reads the first block of each itself.
// While nothing changes, it runs no program.
package lunwatch

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/san/lvm"
)

const (
	pause = 10 * time.Second
	// A LUN is slow after slowReads reads in a row that have taken longer than slowRead.
	slowRead  = 2 * time.Second
	slowReads = 3
	// hangAfter is the age at which an unanswered read counts as hanging.
	hangAfter = 20 * time.Second
)

// Condition is the state of a LUN on this host.
type Condition int

// The conditions of a LUN.
const (
	Works    Condition = iota
	Slow               // reads succeed, but late
	ReadOnly           // the kernel reports it as write-protected
	Hanging            // a read has not returned; I/O may still succeed once the LUN is back
	Missing            // reads fail, or LVM does not find it
)

// LUN is a physical volume and its condition.
type LUN struct {
	lvm.Member
	VG         string
	ExtentSize int64 // bytes
	// LastDevice is its device when this host last saw it, or "".
	LastDevice string
	Condition  Condition
	ReadErr    error // of the latest read
}

// Watch follows the LUNs of this host. Only one goroutine may call Pass; any may call the other methods.
type Watch struct {
	// VGs returns the managed VGs without any I/O.
	VGs func() []lvm.VG
	// Members is lvm.LVM.Members.
	Members func(ctx context.Context, vg string) ([]lvm.Member, error)
	// Root is the prefix of device paths, and Sys the mount point of sysfs.
	Root, Sys string
	Uptime    func() time.Duration

	groups map[string]*group // by VG UUID
	hung   *run.TimeoutError // of a listing that may still be running
	luns   atomic.Pointer[[]LUN]
}

// group has the LUNs of one VG.
type group struct {
	listedAs shape
	luns     []*watched
}

// shape is what a survey of the VGs shows of the PVs of one. A change calls for a new listing.
type shape struct {
	name            string
	size            int64
	pvs, missingPVs int
}

func shapeOf(vg lvm.VG) shape {
	return shape{name: vg.Name, size: vg.Size, pvs: vg.PVs, missingPVs: vg.MissingPVs}
}

// Pass examines the LUNs, and returns the time until the next pass.
func (w *Watch) Pass(ctx context.Context) time.Duration {
	w.probeAll(ctx)

	groups := map[string]*group{}
	for _, vg := range w.VGs() {
		g := w.groups[vg.UUID]
		if g == nil {
			g = &group{}
		}
		groups[vg.UUID] = g
		if g.listedAs != shapeOf(vg) || slices.ContainsFunc(g.luns, w.needsListing) {
			tolerate.Log(ctx, "list the physical volumes", w.list(ctx, vg, g)) // the next pass tries again
		}
	}
	w.groups = groups

	var luns []LUN
	for _, l := range w.all() {
		l.Condition = w.conditionOf(l)
		luns = append(luns, l.LUN)
	}
	w.luns.Store(&luns)
	return pause
}

func (w *Watch) all() (luns []*watched) {
	for _, uuid := range slices.Sorted(maps.Keys(w.groups)) {
		luns = append(luns, w.groups[uuid].luns...)
	}
	return luns
}

// mayHang reports whether LVM would get stuck. It reads all LUNs, whichever VG it lists.
func (w *Watch) mayHang() bool {
	if w.hung != nil && !isClosed(w.hung.Done) {
		return true
	}
	return slices.ContainsFunc(w.all(), func(l *watched) bool { return l.pending != nil && l.lateReads == 0 })
}

// list updates the members of a VG. If LVM no longer sees the VG, all of them are missing.
func (w *Watch) list(ctx context.Context, vg lvm.VG, g *group) error {
	if w.mayHang() {
		return nil
	}
	sizes := map[*watched]string{} // before the listing, so that a change during it causes another
	for _, l := range g.luns {
		sizes[l] = w.attribute(l.LastDevice, "size")
	}
	members, err := w.Members(ctx, vg.Name)
	w.hung, _ = errors.AsType[*run.TimeoutError](err)
	if err != nil {
		return err
	}
	if len(members) == 0 {
		for _, l := range g.luns {
			l.Member = lvm.Member{UUID: l.UUID}
		}
		return nil
	}

	known := g.luns
	g.listedAs = shapeOf(vg)
	g.luns = nil
	for _, member := range members {
		l := &watched{}
		if i := slices.IndexFunc(known, func(k *watched) bool { return k.UUID == member.UUID }); i >= 0 {
			l = known[i]
		}
		l.update(vg, member)
		l.listedSize = cmp.Or(sizes[l], w.attribute(l.LastDevice, "size"))
		g.luns = append(g.luns, l)
	}
	return nil
}

// LUNs returns the result of the last pass. It is empty for a nil Watch.
func (w *Watch) LUNs() []LUN {
	if w == nil {
		return nil
	}
	if luns := w.luns.Load(); luns != nil {
		return *luns
	}
	return nil
}

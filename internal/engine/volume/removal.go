package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// removal is a request to remove volumes that a command holds exclusively.
type removal struct {
	request
	work activation.Owner
	// may judges the present metadata of a volume, which is zero if its name no longer exists. It can omit one without an error.
	may func(planned, now model.Volume) (remove bool, _ error)
	// patient is set while the request can wait for the end of the daemon's own hold.
	patient bool
	removed []model.Volume
}

// errUpdating means that the daemon holds a volume itself. It may update a record at any time, also beside the command
// that removes it.
var errUpdating = errors.New("the record is being updated")

// removeHeld runs a removal for some volumes of one VG, together with those of other commands. It returns the volumes
// that it has removed, also after an error.
func (ed *Editor) removeHeld(
	ctx context.Context, w activation.Owner, vols []model.Volume, may func(planned, now model.Volume) (bool, error),
) ([]model.Volume, error) {
	const (
		pause = 250 * time.Millisecond
		limit = 30 * time.Second
	)
	for waited := time.Duration(0); ; waited += pause {
		r := &removal{request: newRequest(ctx, vols), work: w, may: may, patient: waited < limit}
		err := submit(ctx, ed, &ed.removals, r, ed.removeBatch)
		if !errors.Is(err, errUpdating) {
			return r.removed, err
		}
		<-ed.After(pause)
	}
}

// removeBatch checks each member, and removes the volumes of all with one lvremove. The caller holds the VG lock.
func (ed *Editor) removeBatch(ctx context.Context, members []*removal) {
	for _, m := range members {
		m.vols, m.err = ed.removable(ctx, m)
	}
	members = pending(members)
	if len(members) == 0 {
		return
	}
	allClosed := len(members) > 1 && ed.Verifier.MustBeClosed(ctx, volumesOf(members)...) == nil
	for _, m := range members {
		if !allClosed {
			m.err = ed.Verifier.MustBeClosed(ctx, m.vols...)
		}
	}
	members = pending(members)
	if len(members) == 0 {
		return
	}

	vols := volumesOf(members)
	result := ed.lvremove(onBehalfOf(ctx, members), vols, lvm.RemoveCmd(model.Names(vols)...))
	for _, m := range members {
		isLeft := func(v model.Volume) bool { return contains(result.left, v) }
		m.removed = append(m.removed, slices.DeleteFunc(slices.Clone(m.vols), isLeft)...)
		m.err = result.errorFor(m.vols)
		mayBeAnothersFault := m.err != nil && len(members) > 1 && result.isCertain()
		if mayBeAnothersFault {
			m.vols = slices.DeleteFunc(slices.Clone(m.vols), func(v model.Volume) bool { return !isLeft(v) })
			m.patient = false
			ed.removeBatch(ctx, []*removal{m})
		}
	}
}

// removable returns the volumes that a member is to remove.
func (ed *Editor) removable(ctx context.Context, m *removal) (vols []model.Volume, _ error) {
	updating := func(h model.Hold) bool { return model.IsRegistry(h.Owner) && h.Owner != m.work.ID() }
	for _, v := range m.vols {
		if m.patient && slices.ContainsFunc(ed.Holds.HoldsOf(v.ID), updating) {
			return nil, errUpdating
		}
		now, _, err := ed.Catalog.FindLocked(ctx, v.VG, v.LV)
		if err != nil {
			return nil, err
		}
		remove, err := m.may(v, now)
		if err != nil {
			return nil, err
		}
		if remove {
			vols = append(vols, v)
		}
	}
	return vols, ed.soleHolder(m.work, vols)
}

func changedMeanwhile(v model.Volume) error {
	return api.Errorf(api.KindInUse, "%s changed during the operation and was not removed", v.Name())
}

// removalResult is the outcome of an lvremove.
type removalResult struct {
	left     []model.Volume // still exist, or may
	notRun   error
	unread   error // why it is unknown whether they exist
	failed   error // of LVM
	timedOut bool  // also in the wait for the VG's lock
}

// isCertain reports whether LVM has run and ended, and left is exact.
func (r removalResult) isCertain() bool { return r.notRun == nil && r.unread == nil && !r.timedOut }

// errorFor returns nil if all of some volumes are gone.
func (r removalResult) errorFor(vols []model.Volume) error {
	left := slices.DeleteFunc(slices.Clone(vols), func(v model.Volume) bool { return !contains(r.left, v) })
	if len(left) == 0 || r.notRun != nil {
		return r.notRun
	}
	err := cmp.Or(r.unread, r.failed, errors.New("LVM reported success, but the volume still exists"))
	if strings.HasPrefix(err.Error(), "cannot remove ") { // lvm.Classify has named the volumes
		return api.Errorf(executor.KindOf(err), "%v", err)
	}
	return api.Errorf(executor.KindOf(err), "cannot remove %s: %v", strings.Join(model.Names(left), ", "), err)
}

// lvremove runs cmd. The next listing decides what is left, unless LVM names each volume as removed. The caller holds the VG lock.
func (ed *Editor) lvremove(ctx context.Context, vols []model.Volume, cmd run.Cmd) removalResult {
	e, err := ed.Executor.Begin(ctx, "remove", cmd, vols, journal.HoldChange{}, executor.Journalled)
	if err != nil {
		return removalResult{left: vols, notRun: err}
	}
	result := removalResult{failed: e.Err, timedOut: e.TimedOut() || lvm.MayBeContended(e.Err)}
	unreported := func(v model.Volume) bool { return !lvm.ReportsRemoval(e.Res, v.LV) }
	if e.Err == nil && !slices.ContainsFunc(vols, unreported) {
		_, unread := ed.Catalog.List(ctx, vols[0].VG) // the last listing must not keep them
		tolerate.Log(ctx, "list a volume group after a removal", unread)
	} else {
		result.left, result.unread = ed.remaining(ctx, vols)
	}
	summary := fmt.Sprintf("%d of %d volumes remain", len(result.left), len(vols))
	if len(vols) == 1 {
		summary = outcome(vols[0].Name(), len(result.left) > 0 && result.unread == nil)
	}
	ed.Executor.Finish(ctx, e, len(result.left) == 0, summary)
	return result
}

// remaining returns those of some volumes that still exist, or all of them with an error.
func (ed *Editor) remaining(ctx context.Context, vols []model.Volume) (left []model.Volume, _ error) {
	for _, v := range vols {
		now, found, err := ed.Catalog.FindLocked(ctx, v.VG, v.LV)
		if err != nil {
			return vols, err
		}
		if found && now.ID == v.ID {
			left = append(left, v)
		}
	}
	return left, nil
}

// SoleUser returns nil if only the command holds the volumes and nothing has them open.
func (ed *Editor) SoleUser(ctx context.Context, w activation.Owner, vols ...model.Volume) error {
	if err := ed.soleHolder(w, vols); err != nil {
		return err
	}
	return ed.Verifier.MustBeClosed(ctx, vols...)
}

func (ed *Editor) soleHolder(w activation.Owner, vols []model.Volume) error {
	for _, v := range vols {
		for _, h := range ed.Holds.HoldsOf(v.ID) {
			if h.Owner != w.ID() {
				return api.Errorf(api.KindInUse, "%s is also held on this host by %s and was not removed", v.Name(), h.Subject())
			}
		}
	}
	return nil
}

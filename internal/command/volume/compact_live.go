package volume

import (
	"cmp"
	"context"
	"path"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/vacate"
)

// compactor implements volume.compact. The disk of a running guest moves to a new volume, which gets only its data, and
// from there to another one with the old name: a volume cannot be renamed while QEMU has it open.
type compactor struct{ volumeCompact }

func (k compactor) sequence() vacate.Sequence { return vacate.Sequence{Deps: k.Deps} }

func (k compactor) Plan(ctx context.Context, a api.CompactArgs) (command.Plan, error) {
	if err := deps.CheckBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	v, err := k.Engine.Lookup(ctx, a.Volume)
	interim, unread := k.Engine.Lookup(ctx, a.Volume+model.InterimSuffix)
	if err == nil && tolerate.Failed(unread) && api.KindOf(unread) != api.KindBadRequest { // that name may be too long
		return command.Plan{}, unread
	}
	if interim.Interim() && (err != nil || deps.CheckCurrent(v) != nil || v.CopyOf(interim)) {
		v, err = interim, nil
	}
	//nolint:errcheck // the plan for an unused volume refuses one that is in use
	if user, _ := k.UserOf(v); err != nil || user == nil && !v.Interim() {
		return k.volumeCompact.Plan(ctx, a)
	}
	if a.Volume = v.Name(); v.Interim() {
		a.Volume = strings.TrimSuffix(a.Volume, model.InterimSuffix)
	} else if content, err := k.compactable(ctx, v, a.Format); err != nil {
		return command.Plan{}, err
	} else if content.Image.Header.Snapshots > 0 {
		return command.Plan{}, deps.InUse("cannot compact %s, because a live copy would lose its internal snapshots; shut down the guest first", v.Name())
	}
	// The volume itself is the target of the steps.
	targets := []command.Target{deps.GuestTarget("compaction of "+a.Volume, a.Volume)}
	record := compactPlan{CompactArgs: a, ID: v.ID, Old: v.Size, Live: true}
	return command.Plan{Targets: targets, Record: record, Backend: true, Once: true}, nil
}

func (k compactor) Start(ctx context.Context, c command.Command, p compactPlan) error {
	if p.Live {
		return nil
	}
	return k.volumeCompact.Start(ctx, c, p)
}

func (k compactor) Status(ctx context.Context, c command.Command, p compactPlan) (command.Status, error) {
	if p.Live {
		return k.sequence().Status(ctx, c)
	}
	return k.volumeCompact.Status(ctx, c, p)
}

func livePlan(c command.Command) (p compactPlan, live bool) {
	err := deps.DecodeKnownPlan(c, &p)
	return p, err == nil && p.Live
}

func (k compactor) Tend(ctx context.Context, c command.Command, s command.Status) error {
	if _, live := livePlan(c); live {
		return k.sequence().Tend(ctx, c, s)
	}
	return nil
}

func (k compactor) Cancel(ctx context.Context, c command.Command) error {
	if _, live := livePlan(c); live {
		return k.sequence().Cancel(ctx, c)
	}
	return k.volumeCompact.Cancel(ctx, c)
}

func (k compactor) Finish(ctx context.Context, c command.Command, p compactPlan, s command.Status) (command.Verdict, error) {
	if !p.Live {
		return k.volumeCompact.Finish(ctx, c, p, s)
	}
	verdict, err := k.sequence().Advance(ctx, c, vacate.Goal{VG: deps.VGOf(p.Volume), LV: path.Base(p.Volume), Compact: p.ID, Bandwidth: p.Bandwidth})
	if err != nil || verdict.Outcome == command.NotYet {
		return verdict, err
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if verdict.Outcome == command.NotDone || deps.IsNotFound(err) {
		return deps.NotDone("cannot compact %s: %s", p.Volume, cmp.Or(verdict.Reason, "it was removed")), nil
	}
	return deps.Done("%s%s", p.summary(v), verdict.Reason), err
}

func (k compactor) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	p, live := livePlan(c)
	if !live {
		return k.volumeCompact.Investigate(ctx, c)
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if _, interim := k.Engine.Lookup(ctx, p.Volume+model.InterimSuffix); err == nil && v.ID != p.ID && deps.IsNotFound(interim) {
		return deps.Done("%s", p.summary(v)), nil
	}
	if deps.IsNotFound(err) {
		err = nil
	}
	return deps.NotDone("cannot compact %s: %s is unavailable; repeat the command", p.Volume, c.Executor), err
}

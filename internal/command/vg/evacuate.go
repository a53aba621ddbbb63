package vg

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/capacity"
)

// evacuator implements vg.evacuate. A plan without a destination reopens the VG.
type evacuator struct{ san }

func (k evacuator) declare() command.Kind {
	return declareChange(k.san, k.finish, kind.Type[api.VGEvacuateArgs, plan]{
		Plan: k.Plan, Explain: k.Explain, Judge: judgeBy(k.isReached),
	})
}

func (k evacuator) Plan(ctx context.Context, a api.VGEvacuateArgs) (command.Plan, error) {
	p, err := k.planFor(ctx, a.VG)
	if err != nil {
		return command.Plan{}, err
	}
	if err := refuse.InvalidBandwidth(a.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	hasDestination := a.ToVG != ""
	switch {
	case a.Reopen == hasDestination:
		return command.Plan{}, refuse.BadRequest("specify either a destination with --to-vg, or --reopen")
	case a.Reopen:
		return p.accepted(targetVolumes, p.VG+" takes new volumes again"), nil
	case a.ToVG == a.VG:
		return command.Plan{}, refuse.BadRequest("the destination must be another volume group than %s; see %s",
			a.VG, api.Advise("virtlvm vg list"))
	}

	p.ToVG = a.ToVG
	p.Bandwidth = a.Bandwidth
	now, err := k.Survey(ctx, p.Goal)
	if err != nil {
		return command.Plan{}, err
	}
	volumes, need := now.Describe(ctx)
	if err := k.checkDestination(ctx, p, need); err != nil {
		return command.Plan{}, err
	}
	accepted := p.accepted(targetVolumes, p.VG+" takes no new volumes from now on")
	accepted.Volumes = volumes
	accepted.Backend = true
	return accepted, nil
}

func (k evacuator) checkDestination(ctx context.Context, p plan, need int64) error {
	if _, err := k.planFor(ctx, p.ToVG); err != nil {
		return err
	}
	closed, err := k.closed(ctx, p.ToVG)
	from, fromErr := k.Engine.Space(ctx, p.VG)
	to, toErr := k.Engine.Space(ctx, p.ToVG)
	if err := cmp.Or(err, fromErr, toErr); err != nil {
		return err
	}

	to.Growth += from.Growth
	switch {
	case closed:
		return refuse.InUse("volume group %s takes no new volumes; run %s first",
			p.ToVG, api.Advise("virtlvm vg evacuate %s --reopen", p.ToVG))
	case need > 0 && need+to.Reserve() > to.Free:
		return capacity.NoSpace(p.ToVG, need+to.Reserve(), to.Free)
	}
	return k.SharedVGs().CheckAllFollow(ctx, p.VG, p.ToVG)
}

func (s san) closed(ctx context.Context, vg string) (bool, error) {
	g, err := s.group(ctx, vg)
	return slices.Contains(g.Tags, model.TagEvacuating), err
}

// setClosed changes whether a VG takes new volumes.
func (s san) setClosed(ctx context.Context, vg string, want bool) error {
	closed, err := s.closed(ctx, vg)
	if err != nil || closed == want {
		return err
	}
	option := "--deltag"
	if want {
		option = "--addtag"
	}
	err = s.SharedVGs().ChangeStorage(ctx, "vgchange", option, model.TagEvacuating, vg)
	hosts, unread := s.hostsOf(ctx, vg)
	tolerate.Log(ctx, "list the hosts", unread)
	// Otherwise at a host's next pass; what it creates until then moves too.
	tolerate.Log(ctx, "tell the hosts about a volume group", hosts.tell(ctx, request{Op: opSurvey}))
	return err
}

func (k evacuator) finish(ctx context.Context, r *run) error {
	p := r.Plan
	if err := k.setClosed(ctx, p.VG, p.ToVG != ""); err != nil {
		return failed(ctx, "tag", p.VG, err)
	}
	if p.ToVG == "" {
		return kind.Done("volume group %s takes new volumes", p.VG)
	}

	unfinished, err := k.Advance(ctx, r.Command, p.Goal)
	if err != nil {
		return err
	}
	if unfinished.Message != "" {
		return kind.Failed("volume group %s is not empty: %s; it takes no new volumes until %s",
			p.VG, unfinished, api.Advise("virtlvm vg evacuate %s --reopen", p.VG))
	}
	return kind.DoneWith(
		api.Textf("everything in volume group %s has moved to %s", p.VG, p.ToVG),
		api.Textf("remove it with %s", api.Advise("virtlvm vg remove %s", p.VG)))
}

// isReached reports whether the VG is open again, or closed and empty, as the plan demands.
func (k evacuator) isReached(ctx context.Context, p plan) (bool, error) {
	g, err := k.group(ctx, p.VG)
	if err != nil {
		return false, err
	}
	isClosed := slices.Contains(g.Tags, model.TagEvacuating)
	if p.ToVG == "" {
		return !isClosed, nil
	}
	return isClosed && g.Volumes == 0, nil
}

package vg

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// evacuator implements vg.evacuate. A plan without a destination reopens the VG.
type evacuator struct{ change[api.VGEvacuateArgs] }

func (k evacuator) Plan(ctx context.Context, a api.VGEvacuateArgs) (command.Plan, error) {
	p, err := k.planFor(ctx, a.VG)
	switch err = cmp.Or(err, deps.CheckBandwidth(a.Bandwidth)); {
	case err != nil:
		return command.Plan{}, err
	case a.Reopen == (a.ToVG != ""):
		return command.Plan{}, deps.BadRequest("specify either a destination with --to-vg, or --reopen")
	case a.Reopen:
		return p.encode(targetVolumes, p.VG+" takes new volumes again")
	case a.ToVG == a.VG:
		return command.Plan{}, deps.BadRequest("the destination must be another volume group than %s; see 'virtlvm vg list'", a.VG)
	}
	p.ToVG, p.Bandwidth = a.ToVG, a.Bandwidth
	now, err := k.Survey(ctx, p.Goal)
	if err != nil {
		return command.Plan{}, err
	}
	volumes, need := now.Describe(ctx)
	if err := k.checkDestination(ctx, p, need); err != nil {
		return command.Plan{}, err
	}
	out, err := p.encode(targetVolumes, p.VG+" takes no new volumes from now on")
	out.Volumes, out.Backend = volumes, true
	return out, err
}

func (k evacuator) checkDestination(ctx context.Context, p plan, need int64) error {
	if _, err := k.planFor(ctx, p.ToVG); err != nil {
		return err
	}
	closed, err := k.closed(ctx, p.ToVG)
	from, fromErr := k.Engine.Space(ctx, p.VG)
	to, toErr := k.Engine.Space(ctx, p.ToVG)
	to.Growth += from.Growth
	switch err = cmp.Or(err, fromErr, toErr); {
	case err != nil:
		return err
	case closed:
		return deps.InUse("volume group %s takes no new volumes; run %s first", p.ToVG, api.Advise("virtlvm vg evacuate %s --reopen", p.ToVG))
	case need > 0 && need+to.Reserve() > to.Free:
		return deps.NoSpace(p.ToVG, need+to.Reserve(), to.Free)
	}
	return k.CheckAllFollow(ctx, p.VG, p.ToVG)
}

func (s san) closed(ctx context.Context, vg string) (bool, error) {
	g, err := s.group(ctx, vg)
	return slices.Contains(g.Tags, model.TagEvacuating), err
}

// setClosed changes whether a VG takes new volumes.
func (s san) setClosed(ctx context.Context, vg string, want bool) error {
	if closed, err := s.closed(ctx, vg); err != nil || closed == want {
		return err
	}
	option := "--deltag"
	if want {
		option = "--addtag"
	}
	err := s.ChangeStorage(ctx, "vgchange", option, model.TagEvacuating, vg)
	hosts, unread := s.hostsOf(ctx, vg)
	tolerate.Log(ctx, "list the hosts", unread)
	// Otherwise at a host's next pass; what it creates until then moves too.
	tolerate.Log(ctx, "tell the hosts about a volume group", hosts.tell(ctx, request{Op: opSurvey}))
	return err
}

func (k evacuator) Finish(ctx context.Context, c command.Command, p plan, _ command.Status) (command.Verdict, error) {
	if err := k.setClosed(ctx, p.VG, p.ToVG != ""); err != nil {
		return failed(ctx, "tag", p.VG, err)
	}
	if p.ToVG == "" {
		return deps.Done("volume group %s takes new volumes", p.VG), nil
	}
	switch v, err := k.Advance(ctx, c, p.Goal); {
	case err != nil || v.Outcome == command.NotYet:
		return v, err
	case v.Outcome == command.NotDone:
		return deps.NotDone("volume group %s is not empty: %s; it takes no new volumes until %s",
			p.VG, v.Reason, api.Advise("virtlvm vg evacuate %s --reopen", p.VG)), nil
	default:
		return deps.Done("everything in volume group %s has moved to %s; remove it with %s%s",
			p.VG, p.ToVG, api.Advise("virtlvm vg remove %s", p.VG), v.Reason), nil
	}
}

func (k evacuator) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	return investigate(c, func(p plan) (bool, error) {
		closed, err := k.closed(ctx, p.VG)
		if p.ToVG == "" || err != nil {
			return !closed, err
		}
		g, err := k.group(ctx, p.VG)
		return closed && g.Volumes == 0, err
	})
}

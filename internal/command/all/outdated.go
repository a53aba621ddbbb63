package all

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// naming tells the user if the volume of a request is an old layer or a leftover, and names the current disk.
type naming struct {
	typed
	deps deps.Deps
	rule deps.OutdatedRule
}

func (k naming) Plan(ctx context.Context, args json.RawMessage) (command.Plan, error) {
	ctx = view.Ensure(ctx)
	plan, refusal := k.typed.Plan(ctx, args)
	aboutVolume := []api.Kind{api.KindInUse, api.KindHeld, api.KindUnsupported}
	if refusal != nil && !slices.Contains(aboutVolume, api.KindOf(refusal)) {
		return plan, refusal
	}
	outdated := k.describe(ctx, args)
	switch {
	case outdated == "":
	case refusal != nil && k.rule == deps.RefusesOutdated:
		return plan, api.WrapError(api.KindOf(refusal), outdated, refusal)
	case refusal != nil:
		return plan, api.WrapError(api.KindOf(refusal), refusal.Error()+"; "+outdated, refusal)
	case k.rule == deps.DisposesOfOutdated:
		plan.Notes = append(plan.Notes, outdated)
	default:
		api.Warn(ctx, api.WarnLeftover, "", "%s", outdated)
	}
	return plan, refusal
}

// describe returns "" for a volume that is current, or that cannot be found.
func (k naming) describe(ctx context.Context, args json.RawMessage) string {
	var a struct{ Volume, Source string }
	if json.Unmarshal(args, &a) != nil {
		return ""
	}
	volume, err := k.deps.Engine.Lookup(ctx, cmp.Or(a.Volume, a.Source))
	if err != nil {
		return ""
	}
	return k.deps.Engine.Outdated(ctx, volume)
}

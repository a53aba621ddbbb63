package placement

import (
	"context"
	"reflect"
	"slices"

	"virtlvm/internal/base/view"
)

// fitKey is the key in a view of the Fit of a guest that a question only names.
type fitKey struct{ host, guest string }

func (g Guest) isOnlyNamed() bool { return reflect.DeepEqual(g, Guest{Name: g.Name}) }

// evaluateOnce returns the fits of some guests on a host. The preview of each start in a batch also asks about the earlier guests, so
// the previews share those answers.
func evaluateOnce(ctx context.Context, host string, guests []Guest, evaluate func([]Guest) ([]Fit, error)) ([]Fit, error) {
	if view.BatchOf(ctx) == "" {
		return evaluate(guests)
	}
	fits := make([]Fit, len(guests))
	var unknown []Guest
	var positions []int
	for i, g := range guests {
		if fit, isKnown := view.Peek[Fit](ctx, fitKey{host, g.Name}, view.Stamp{}); isKnown && g.isOnlyNamed() {
			fits[i] = fit
			continue
		}
		unknown = append(unknown, g)
		positions = append(positions, i)
	}

	answers, err := evaluate(unknown)
	if err != nil || len(answers) != len(unknown) {
		return nil, err
	}
	for i, fit := range answers {
		fit.Problems = slices.Clip(fit.Problems)
		fits[positions[i]] = fit
		if unknown[i].isOnlyNamed() {
			view.Offer(ctx, fitKey{host, unknown[i].Name}, view.Stamp{}, fit)
		}
	}
	return fits, nil
}

package deps

import "context"

// ZeroRule reports whether the space that is freed in a VG must be zeroed first. Its answer can change at any time.
type ZeroRule func(ctx context.Context, vg string) bool

// Pinned returns a rule that keeps its first answer for each VG, for steps that must agree. Only one goroutine may use it.
func (rule ZeroRule) Pinned() ZeroRule {
	answers := map[string]bool{}
	return func(ctx context.Context, vg string) bool {
		if _, isKnown := answers[vg]; !isKnown {
			answers[vg] = rule(ctx, vg)
		}
		return answers[vg]
	}
}

package check

import (
	"context"

	"virtlvm/internal/base/alarm"
)

func (s *Sources) gatherDiffering(ctx context.Context, f *Facts) {
	if s.Differing != nil {
		for _, p := range s.Differing(ctx) {
			f.Differing = append(f.Differing, alarm.Text(p.On(s.Host)))
		}
	}
}

func checkDiffering(f *Facts) Result {
	var found findings
	for _, problem := range f.Differing {
		found.warn("run 'virtlvm guest resolve GUEST --keep HOST', or register the guest", "%s", problem)
	}
	return found.result("the hosts that answer agree")
}

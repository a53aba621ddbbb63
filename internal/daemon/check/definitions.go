package check

import "context"

func (s *Sources) gatherDiffering(ctx context.Context, f *Facts) {
	if s.Differing != nil {
		f.Differing = s.Differing(ctx)
	}
}

func checkDiffering(f *Facts) Result {
	var found findings
	for _, problem := range f.Differing {
		found.warn("run 'virtlvm guest resolve GUEST --keep HOST', or register the guest", "%s", problem)
	}
	return found.result("the hosts that answer agree")
}

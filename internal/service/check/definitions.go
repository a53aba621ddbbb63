package check

import (
	"context"

	"virtlvm/internal/base/alarm"
)

func (s *Sources) gatherDiffering(ctx context.Context, f *Facts) {
	if s.Differing != nil {
		f.Differing = GuestFindings{}
		for _, p := range s.Differing(ctx) {
			f.Differing[p.Guest] = append(f.Differing[p.Guest], alarm.Text(p.On(s.Host)))
		}
	}
}

func checkDiffering(f *Facts) Result {
	var found findings
	found.warnAboutGuests("run 'virtlvm guest resolve {guest} --keep HOST', or register the guest", f.Differing)
	return found.result("the hosts that answer agree")
}

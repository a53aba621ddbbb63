package check

import (
	"cmp"
	"context"
	"strings"
)

func (s *Sources) gatherTies(ctx context.Context, f *Facts) {
	if s.Ties != nil {
		f.Ties = s.Ties(ctx)
	}
}

func checkTies(f *Facts) Result {
	t := f.Ties
	if len(t.Compared) == 0 {
		return skip("no host has reported its hardware")
	}
	model := "the common CPU model is " + cmp.Or(t.Model, "unknown")
	if len(t.Unchecked) > 0 {
		model += " (not compared: " + strings.Join(t.Unchecked, ", ") + ")"
	}
	var found findings
	for _, warning := range t.Warnings {
		found.warn("restrict the guest with 'virtlvm guest set --hosts', or change its hardware with 'virsh edit'; "+model, "%s", warning)
	}
	for _, difference := range t.Differences {
		found.warn("stop and start guests to move them between such hosts; see 'virtlvm host drain --plan'", "%s", difference)
	}
	return found.result("%s", model)
}

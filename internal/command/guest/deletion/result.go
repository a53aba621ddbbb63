package deletion

import (
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

func (p plan) result() api.GuestDeleteResult {
	r := api.GuestDeleteResult{Guest: p.Guest, UUID: p.UUID, KeptState: p.KeptState}
	for _, im := range p.Images {
		if isDoomed(im) {
			r.Deleted = append(r.Deleted, im.Name)
		} else {
			r.Kept = append(r.Kept, api.KeptImage{Volume: im.Name, Reason: im.Stays})
		}
	}
	return r
}

// summary gives the reason once for consecutive images that stay for the same one.
func (p plan) summary() []api.Text {
	r := p.result()
	deleted := "deleted guest " + p.Guest
	if len(r.Deleted) > 0 {
		deleted += " with " + strings.Join(r.Deleted, ", ")
	}

	parts := []string{deleted}
	var names []string
	for i, kept := range r.Kept {
		names = append(names, kept.Volume)
		endsGroup := i == len(r.Kept)-1 || r.Kept[i+1].Reason != kept.Reason
		if endsGroup {
			parts = append(parts, fmt.Sprintf("kept %s (%s)", strings.Join(names, ", "), kept.Reason))
			names = nil
		}
	}
	return command.Statements(append(parts, p.Notes...))
}

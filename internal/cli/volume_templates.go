package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
)

// usesShown is the number of uses of a template that `volume show` lists in a terminal.
const usesShown = 3

func (p *program) listTemplates(c *cli.Context, vg string) error {
	if slices.ContainsFunc([]string{"guest", "unattached", "local"}, c.IsSet) {
		return misuse(c, "--templates takes no --guest, --unattached or --local")
	}
	return requestList(p, c, slow, "templates", func(d *client.Client, ctx context.Context) ([]api.Volume, error) {
		all, err := d.VolumesWithPurposes(ctx, vg)
		all = slices.DeleteFunc(all, func(v api.Volume) bool { return !v.Template })
		slices.SortStableFunc(all, func(a, b api.Volume) int {
			return cmp.Or(cmp.Compare(a.TemplateName, b.TemplateName), cmp.Compare(editionNumber(b), editionNumber(a)))
		})
		return all, err
	}, p.templates)
}

func editionNumber(v api.Volume) int { return model.Volume{Tags: v.Tags}.Edition().Number }

func (p *program) templates(volumes []api.Volume) error {
	return p.table("TEMPLATE|VOLUME|STATE|SIZE?|OVERLAYS??|GUESTS", collect(volumes, func(v api.Volume) []string {
		state := "current"
		switch {
		case v.Purpose == api.PurposeLeftover:
			state = api.PurposeLeftover
		case v.Replaced:
			state = "replaced"
		}
		return []string{cmp.Or(v.TemplateName, v.Name), v.Name, state, shortSize(v.Size), number(len(v.Children)), strings.Join(v.Users, ", ")}
	}))
}

// driveTemplates names the templates to which the disks of a guest are linked.
func (p *program) driveTemplates(drives []api.GuestDrive) {
	for _, d := range drives {
		if d.Template == nil {
			continue
		}
		text := d.Template.Name + " for " + d.Target
		if d.Template.Volume != d.Template.Name {
			text += ", in " + d.Template.Volume
		}
		p.field("template", text+replacedNote(d.Template.Replaced))
	}
}

func replacedNote(isReplaced bool) string {
	if isReplaced {
		return " (new guests get a later image)"
	}
	return ""
}

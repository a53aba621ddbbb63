package main

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// newestImage returns the volume that has taken the name of a replaced template, or the zero value.
func (all catalog) newestImage(name string) api.Volume {
	var tagged []model.Volume
	for _, v := range all {
		vg, lv, _ := strings.Cut(v.Name, "/")
		tagged = append(tagged, model.Volume{ID: model.VolumeID{LV: v.UUID}, VG: vg, LV: lv, Tags: v.Tags})
	}
	newest, rival := model.EditionsOf(tagged, name).Newest()
	if newest.Edition().Number == 0 || rival.LV != "" {
		return api.Volume{}
	}
	return all.where(func(v api.Volume) bool { return v.Name == newest.Name() }).newest()
}

// replacesImage reports whether a change of some creation arguments gives a template a new image under its name.
func replacesImage(ch change[volume], changed []string) bool {
	staysTemplate := ch.prior.Template.ValueBool() && ch.next.Template.ValueBool()
	return staysTemplate && slices.Contains(changed, "source") && !slices.Contains(changed, "name")
}

func changedArgs(ch change[volume]) []string {
	return ch.history.changed(ch.prior.creationArgs(), ch.next.creationArgs(), map[string]string{"thin": "false"})
}

// replacement returns the import of the resource's source in place of a template.
func (m volume) replacement(template api.Volume) api.ImportArgs {
	return api.ImportArgs{
		Volume: template.TemplateName, Source: m.Source.ValueString(), ToFormat: m.Format.ValueString(), Thin: m.Thin.ValueBool(),
		Template: true, Replace: true,
	}
}

// planNewImage keeps the ID, so that no guest changes. The unknown disk_id tells update to import the source.
func planNewImage(ctx context.Context, c *cluster, ch change[volume]) error {
	m := ch.next
	m.UUID = types.StringUnknown()
	m.DiskID = types.StringUnknown()
	if ch.config.Size.IsNull() {
		m.Size = types.StringUnknown()
	}
	m.announce(c, bytesOf(m.Size))

	_, v, err := ch.prior.observe(ctx, c)
	if err != nil {
		return err
	}
	if !m.VG.Equal(ch.prior.VG) && known(m.ID) {
		if err := checkDestination(ctx, c, v, m.ID.ValueString()); err != nil {
			return err
		}
	}
	if !known(m.Source) {
		return nil
	}
	plan, err := c.preview(ctx, api.KindVolumeImport, m.replacement(v))
	if err != nil || len(plan.Volumes) == 0 {
		return err
	}
	content := plan.Volumes[0].Bytes
	m.announce(c, max(content, bytesOf(m.Size)))
	return checkHolds(m.Source.ValueString(), content, m.Size)
}

// importNewImage replaces the template, and notes that in the state, so that a later failure does not cause another import.
func importNewImage(ctx context.Context, c *cluster, reached *volume, next volume) error {
	_, old, err := reached.observe(ctx, c)
	if err != nil {
		return err
	}
	if err := c.run(ctx, api.KindVolumeImport, old.Name, next.replacement(old)); err != nil {
		return err
	}
	reached.Source = next.Source
	reached.Format = next.Format
	reached.Thin = next.Thin
	return nil
}

// deleteReplacedImages deletes the earlier images of a template. The daemon refuses one that a guest still needs.
func (c *cluster) deleteReplacedImages(ctx context.Context, template api.Volume) error {
	all, err := c.catalog(ctx)
	if err != nil {
		return err
	}
	return c.deleteVolumes(ctx, all.where(func(v api.Volume) bool {
		return v.Replaced && v.TemplateName == template.TemplateName && v.Name != template.Name
	}))
}

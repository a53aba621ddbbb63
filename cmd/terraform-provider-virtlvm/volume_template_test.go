package main

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// imageOfData returns an image of the template vg/data.
func imageOfData(lv string, number int, isReplaced bool) api.Volume {
	v := api.Volume{
		Name: "vg/" + lv, UUID: lv, Size: 8 * mebibyte, Template: true, TemplateName: "vg/data", Replaced: isReplaced,
		Tags: []string{model.TagShared, model.Edition{Name: "data", Series: "data", Number: number}.Tag()},
		Disk: api.DiskIdentity{ID: lv, Owner: model.DiskIndependent, Assigned: true, Label: "vg/data"},
	}
	if isReplaced {
		v.Tags = append(v.Tags, model.TagFormerTemplate)
	}
	return v
}

func templateState(source string) *volume {
	m := dataState()
	m.Template = types.BoolValue(true)
	m.Source = types.StringValue(source)
	return &m
}

func TestNewSourceOfATemplateReplacesNothing(t *testing.T) {
	c := webCluster(t, nil, imageOfData("data", 0, false))
	ch := change[volume]{prior: templateState("/january"), next: templateState("/february")}
	changed, err := volumes{}.replacements(t.Context(), c, ch)
	require.NoError(t, err)
	assert.Empty(t, changed)

	require.NoError(t, volumes{}.planUpdate(t.Context(), c, ch))
	assert.Equal(t, "vg/data", ch.next.ID.ValueString(), "the image of the guests stays the same")
	assert.True(t, ch.next.DiskID.IsUnknown())
	want := api.ImportArgs{Volume: "vg/data", Source: "/february", Template: true, Replace: true}
	assert.Equal(t, want, ch.next.replacement(imageOfData("data", 0, false)))

	ch.next.Template = types.BoolValue(false)
	changed, err = volumes{}.replacements(t.Context(), c, ch)
	require.NoError(t, err)
	assert.Equal(t, []string{"source"}, changed)
}

func TestTemplateIsFollowedToItsNewestImage(t *testing.T) {
	newest := imageOfData("data-b", 2, false)
	for name, all := range map[string]catalog{
		"kept":   {imageOfData("data", 0, true), imageOfData("data-z", 1, true), newest},
		"pruned": {newest},
	} {
		c := webCluster(t, nil, all...)
		m := templateState("/january")
		require.NoError(t, volumes{}.read(t.Context(), c, m), name)
		assert.Equal(t, "data-b", m.UUID.ValueString(), name)
		assert.Equal(t, "vg/data", m.ID.ValueString(), name)

		image, err := c.resolve(t.Context(), "vg/data")
		require.NoError(t, err, name)
		assert.Equal(t, newest.Name, image, name)
	}
}

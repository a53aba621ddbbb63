package main

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// labelledVolume returns vg/ID as a disk of the guest web.
func labelledVolume(id, label string) api.Volume {
	return api.Volume{Name: "vg/" + id, UUID: id, Disk: api.DiskIdentity{ID: id, Owner: "uuid", Assigned: true, Label: label}}
}

// webCluster has the guest web, whose disks from vdb on are the attached volumes.
func webCluster(t *testing.T, attached catalog, detached ...api.Volume) *cluster {
	web := api.GuestResources{UUID: "uuid"}
	for i, v := range attached {
		target := fmt.Sprintf("vd%c", 'b'+i)
		web.Drives = append(web.Drives, api.GuestDrive{Target: target, Device: "disk", Source: v.Name, Size: 8 * mebibyte, Disk: v.Disk})
	}
	all := slices.Concat(attached, detached)
	answers := map[string]any{
		api.RouteClusterGuests:  api.ClusterGuests{Guests: []api.ClusterGuest{{Name: "web", UUID: "uuid"}}},
		api.RouteVolumes:        all,
		api.RouteGuestResources: []api.GuestResources{web},
		api.RouteGuestSettings:  api.GuestSettings{Machine: "pc-q35-7.2"},
		api.RouteCommandPlan:    api.CommandPlan{},
	}
	for _, v := range all {
		answers[api.RouteVolume+"?volume="+url.QueryEscape(v.Name)] = v
	}
	return clusterOf(t, t.TempDir(), daemon(t, answers))
}

func webState(disks map[string]disk) guest {
	return guest{
		ID: types.StringValue("uuid"), Name: types.StringValue("web"), Disks: mapOfDisks(disks),
		DiskID: types.StringValue("system"), DiskLV: types.StringValue("system"), DiskTarget: types.StringValue("vda"),
	}
}

func dataState() volume {
	name := types.StringValue("data")
	return volume{ID: types.StringValue("vg/data"), VG: types.StringValue("vg"), Name: name, UUID: name, DiskID: name}
}

// warningsOf returns those of a step that must succeed.
func warningsOf(t *testing.T, step func(context.Context) error) string {
	var all []api.Warning
	require.NoError(t, step(api.CollectWarnings(t.Context(), &all)))
	return fmt.Sprint(all)
}

func TestGuestDoesNotDeleteConfiguredVolume(t *testing.T) {
	data, web := catalog{labelledVolume("data", "vdb")}, webState(map[string]disk{"vdb": ownDisk("data")})
	keep := func(c *cluster) error {
		return volumes{}.planUpdate(t.Context(), c, change[volume]{prior: new(dataState()), next: new(dataState())})
	}
	destroy := func(c *cluster) error { return guests{}.planDelete(t.Context(), c, web) }
	remove := func(c *cluster) error {
		_, err := diskPlanner{cluster: c, volumes: c.lazyCatalog(t.Context()), prior: web}.plan(t.Context(), mapOfDisks(nil))
		return err
	}
	for _, order := range [][]func(*cluster) error{{keep, destroy}, {destroy, keep}, {keep, remove}} {
		c := webCluster(t, data)
		require.NoError(t, order[0](c))
		require.ErrorContains(t, order[1](c), "assign vg/data --independent")
	}

	web = webState(map[string]disk{"d": {ID: types.StringValue("data"), Volume: types.StringValue("vg/data")}})
	assert.NotContains(t, warningsOf(t, func(ctx context.Context) error { return guests{}.planDelete(ctx, webCluster(t, data), web) }), "data")
}

func TestVolumeOfGuestBecomesIndependent(t *testing.T) {
	updates := func(owner string, assigned bool, version int) bool {
		c := webCluster(t, catalog{{Name: "vg/data", Disk: api.DiskIdentity{ID: "data", Owner: owner, Assigned: assigned}}})
		ch := change[volume]{prior: new(dataState()), next: new(dataState()), history: history{Version: version}}
		require.NoError(t, volumes{}.planUpdate(t.Context(), c, ch))
		return ch.next.UUID.IsUnknown()
	}
	assert.True(t, updates("uuid", false, historyVersion))
	assert.True(t, updates("uuid", true, 0))
	assert.False(t, updates("uuid", false, 0))
	assert.False(t, updates("", false, historyVersion))
	assert.False(t, updates(model.DiskIndependent, true, historyVersion))
}

func TestRelabelledDiskIsNotDeleted(t *testing.T) {
	keepOnlyB := func(ctx context.Context, labelOfSecond string) error {
		c := webCluster(t, catalog{labelledVolume("first", "b"), labelledVolume("second", labelOfSecond)})
		web := webState(map[string]disk{"a": ownDisk("first"), "b": ownDisk("second")})
		require.NoError(t, guests{}.read(ctx, c, &web))
		_, err := diskPlanner{cluster: c, volumes: c.lazyCatalog(ctx), prior: web}.plan(ctx, mapOfDisks(map[string]disk{"b": ownDisk("")}))
		return err
	}
	for _, label := range []string{"a", "old"} {
		assert.Contains(t, warningsOf(t, func(ctx context.Context) error { return keepOnlyB(ctx, label) }), "(vg/second) of guest web will be")
	}
	require.ErrorContains(t, keepOnlyB(t.Context(), "b"), `now has the label "b"`)
}

func TestEarlierStateWithDetachedDisk(t *testing.T) {
	identify := func(attached catalog, guest string) string {
		detached := api.Volume{Name: "vg/logs", Tags: []string{model.TagGuest + guest}, Disk: api.DiskIdentity{ID: "detached"}}
		o, err := webCluster(t, attached, detached).observe(t.Context(), "uuid")
		require.NoError(t, err)
		id, err := o.identify(disk{Target: types.StringValue("vdb"), LV: types.StringValue("logs")})
		require.NoError(t, err)
		return id.ValueString()
	}
	namesake := catalog{{Name: "other/logs", Disk: api.DiskIdentity{ID: "namesake"}}}
	assert.Equal(t, "detached", identify(nil, "uuid"))
	assert.Empty(t, identify(namesake, "uuid"))
	assert.Empty(t, identify(nil, "another"))
	assert.Equal(t, "namesake", identify(namesake, "another"))
}

func TestFirstPlanWarnsOfDeletions(t *testing.T) {
	data := labelledVolume("data", "data")
	data.UsedBy = []string{"is disk vdb of guest web"}
	a := adapter[guest]{kind: guests{}, cluster: webCluster(t, catalog{data})}
	ch := change[guest]{prior: new(webState(nil)), next: &guest{Image: types.StringUnknown()}}
	assert.Regexp(t, "cannot be checked fully.*data disks vg/data", warningsOf(t, func(ctx context.Context) error {
		return a.planChange(ctx, ch, "web", &resource.ModifyPlanResponse{})
	}))
	assert.Contains(t, warningsOf(t, func(ctx context.Context) error { return volumes{}.planDelete(ctx, a.cluster, dataState()) }), "vdb of")
}

func TestDetachedSystemDiskIsReported(t *testing.T) {
	system, moved := labelledVolume("system", ""), guest{VG: types.StringValue("other")}
	c, web := webCluster(t, nil, system), webState(nil)
	assert.Contains(t, warningsOf(t, func(ctx context.Context) error { return guests{}.read(ctx, c, &web) }), "no longer has its system disk")
	assert.Contains(t, warningsOf(t, func(ctx context.Context) error { return guests{}.planDelete(ctx, c, web) }), "vg/system")
	require.ErrorContains(t, c.checkSystemDisk(t.Context(), web, moved), "cannot move")
	require.NoError(t, webCluster(t, catalog{system}).checkSystemDisk(t.Context(), web, moved))
}

func TestArgumentsWithoutEffectAreReported(t *testing.T) {
	c, imported := webCluster(t, catalog{labelledVolume("data", "")}), history{Imported: true}
	update := func(ctx context.Context, image string, tpm bool) error {
		prior, next := webState(nil), webState(nil)
		prior.Image, next.Image, next.TPM = types.StringValue("vg/base"), types.StringValue(image), types.BoolValue(tpm)
		config := guest{Interfaces: types.ListNull(nicType())}
		return guests{}.planUpdate(ctx, c, change[guest]{prior: &prior, next: &next, config: config, history: imported})
	}
	require.ErrorContains(t, update(t.Context(), "vg/base", true), "tpm = false")
	assert.Contains(t, warningsOf(t, func(ctx context.Context) error { return update(ctx, "other/base", false) }), "counts as the same")

	next := dataState()
	next.Format = types.StringValue("qcow2")
	assert.Contains(t, warningsOf(t, func(ctx context.Context) error {
		names, err := volumes{}.replacements(ctx, c, change[volume]{prior: new(dataState()), next: &next, history: imported})
		assert.Empty(t, names)
		return err
	}), "keeps format = raw")
}

package main

import (
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// webWith returns the guest web with one volume of a fixed catalog as vda.
func webWith(source string) observed {
	owned := func(id, owner, label string) api.DiskIdentity {
		return api.DiskIdentity{ID: id, Owner: owner, Assigned: owner != "", Label: label}
	}
	all := catalog{
		{Name: "vg/web-vda", Disk: owned("system", "", ""), Tags: model.FrozenTags()},
		{Name: "vg/top", Disk: owned("system", "", "")},
		{Name: "vg/web-vda-r12abcd", Disk: owned("restored", "", "")},
		{Name: "vg/db-vda-r12abcd", Disk: owned("foreign", "", "")},
		{Name: "vg/keepsake", Disk: owned("keepsake", "uuid", "")},
		{Name: "vg/logs", Disk: owned("logs", "uuid", "logs")},
		{Name: "vg/rescued", Disk: owned("rescued", model.DiskIndependent, "")},
	}
	v := all.where(func(v api.Volume) bool { return v.Name == source }).newest()
	return observed{
		ClusterGuest: api.ClusterGuest{Name: "web", UUID: "uuid"},
		drives:       []api.GuestDrive{{Target: "vda", Device: "disk", Source: source, Disk: v.Disk}},
		volumes:      func() (catalog, error) { return all, nil },
	}
}

func ownDisk(id string) disk {
	return disk{ID: text(types.StringNull(), id), Size: types.StringValue("8M"), Target: types.StringValue("vdb")}
}

func TestDestroySelectsOnlyOwnDisks(t *testing.T) {
	state := guest{ // the system disk is as release 0.3.0 has stored it
		DiskTarget: types.StringValue("vda"), DiskLV: types.StringValue("web-vda"), Disks: mapOfDisks(map[string]disk{"old": ownDisk("rescued")}),
	}
	for source, want := range map[string][]string{
		"vg/top":             {"logs", "system"},
		"vg/web-vda-r12abcd": {"logs", "restored"},
		"vg/db-vda-r12abcd":  {"logs"},
		"vg/keepsake":        {"logs"},
	} {
		a, _, err := webWith(source).deletion(state)
		require.NoError(t, err)
		assert.Equal(t, want, a.Disks, source)
	}
}

func TestDiskIsDeletedOnlyAfterItHasLeftTheConfiguration(t *testing.T) {
	plan := func(h history, config map[string]disk) error {
		prior := guest{ID: types.StringValue("uuid"), Disks: mapOfDisks(map[string]disk{"logs": ownDisk("logs")})}
		p := diskPlanner{cluster: &cluster{}, volumes: webWith("vg/top").volumes, prior: prior, history: h}
		_, err := p.plan(t.Context(), mapOfDisks(config))
		return err
	}
	imported := history{Version: historyVersion, Imported: true}
	require.NoError(t, plan(history{}, nil))
	require.NoError(t, plan(imported, map[string]disk{"logs": ownDisk("")}))
	require.ErrorContains(t, plan(imported, nil), `add "logs" = { size = "8M" }`)
	require.ErrorContains(t, plan(history{}, map[string]disk{"log": ownDisk("")}), `write "logs" = { size = "8M" }`)
	imported.DisksListed = true
	require.NoError(t, plan(imported, nil))
}

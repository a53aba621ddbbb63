package main

import (
	"encoding/json"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// webUpdater returns an updater for a guest whose system disk began as web-vda. onCommand receives the type of each command.
func webUpdater(t *testing.T, onCommand func(kind string)) *updater {
	layer := []string{model.TagLayer + "uuid"}
	answers := map[string]any{
		api.RouteClusterGuests:  api.ClusterGuests{Guests: []api.ClusterGuest{{Name: "web", UUID: "uuid"}}},
		api.RouteGuestSettings:  api.GuestSettings{},
		api.RouteGuestResources: []api.GuestResources{{UUID: "uuid"}},
		api.RouteCommands: func(r *http.Request) any {
			var request api.CommandRequest
			if r.Method == http.MethodPost && assert.NoError(t, json.NewDecoder(r.Body).Decode(&request)) {
				onCommand(request.Kind)
			}
			return api.Command{Finished: time.Now()}
		},
	}
	for _, v := range []api.Volume{
		{Name: "vg/template", Template: true},
		{Name: "vg/web-vda", Backing: "vg/template", Tags: layer},
		{Name: "vg/top", Backing: "vg/web-vda", Tags: layer},
		{Name: "vg/precious", Tags: layer},
		{Name: "vg/above-precious", Backing: "vg/precious", Tags: layer},
		{Name: "vg/clone", Backing: "vg/web-vda"},
	} {
		answers[api.RouteVolume+"?volume="+url.QueryEscape(v.Name)] = v
	}
	u := &updater{cluster: clusterOf(t, "", daemon(t, answers)), reached: &guest{
		ID: types.StringValue("uuid"), DiskTarget: types.StringValue("vda"), DiskLV: types.StringValue("web-vda"), Disks: mapOfDisks(nil),
	}}
	u.Name, u.UUID = "web", "uuid"
	return u
}

func TestDestroyKeepsAVolumeThatHasTakenATarget(t *testing.T) {
	u := webUpdater(t, func(kind string) { t.Errorf("unexpected command %s", kind) })
	for source, kept := range map[string]int{
		"vg/web-vda": 0, "moved/web-vda": 0, "vg/top": 0, "vg/web-vda-r12abcd": 0,
		"vg/precious": 1, "vg/above-precious": 1, "vg/clone": 1, "vg/db-vda-r12abcd": 1,
	} {
		u.drives = []api.GuestDrive{{Target: "vda", Device: "disk", Source: source}}
		foreign, err := u.foreignDrives(t.Context())
		require.NoError(t, err)
		assert.Len(t, foreign, kept, source)
	}
}

func TestRemovedDiskDeletesOnlyItsOwnVolume(t *testing.T) {
	removed := disk{Size: types.StringValue("8M"), Target: types.StringValue("vda"), LV: types.StringValue("web-vda")}
	for source, want := range map[string]bool{
		"vg/web-vda": true, "moved/web-vda": true, "vg/web-vda-r12abcd": true,
		"vg/top": false, "vg/precious": false, "vg/above-precious": false, "vg/clone": false, "vg/db-vda-r12abcd": false,
	} {
		var detached, deleted atomic.Bool
		u := webUpdater(t, func(kind string) {
			detached.CompareAndSwap(false, kind == api.KindGuestDetach)
			deleted.CompareAndSwap(false, kind == api.KindVolumeDelete)
		})
		u.drives = []api.GuestDrive{{Target: "vda", Device: "disk", Source: source}}
		require.NoError(t, u.removeDisk(t.Context(), removed), source)
		assert.True(t, detached.Load(), source)
		assert.Equal(t, want, deleted.Load(), source)
	}
}

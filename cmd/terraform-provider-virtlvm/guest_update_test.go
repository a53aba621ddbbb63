package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// recordingCluster lets every command succeed. The function returns the kinds and arguments of those that were submitted.
func recordingCluster(t *testing.T, answers map[string]any) (*cluster, func() []string) {
	var mu sync.Mutex
	var submitted []string
	answers[api.RouteClusterCommands] = []api.HostCommands{}
	if answers[api.RouteCommandPlan] == nil {
		answers[api.RouteCommandPlan] = api.CommandPlan{}
	}
	answers[api.RouteCommands] = func(r *http.Request) any {
		var req api.CommandRequest
		assert.NoError(t, json.NewDecoder(r.Body).Decode(&req))
		mu.Lock()
		defer mu.Unlock()
		submitted = append(submitted, fmt.Sprintf("%s %s", req.Kind, req.Args))
		return api.Command{Finished: time.Now()}
	}
	return clusterOf(t, t.TempDir(), daemon(t, answers)), func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(submitted)
	}
}

// runningWeb is what the cluster reports about the running guest web, before and after each command.
type runningWeb struct {
	rules    api.PlacementRules
	settings api.GuestSettings
	drives   []api.GuestDrive
	volumes  catalog
}

// commandsOf returns those that steps of an update submit.
func (w runningWeb) commandsOf(t *testing.T, prior, next guest, steps ...func(*updater, context.Context) error) []string {
	web := api.ClusterGuest{Name: "web", UUID: "uuid", State: "running", Registered: true, Rules: w.rules}
	c, submitted := recordingCluster(t, map[string]any{
		api.RouteClusterGuests:  api.ClusterGuests{Guests: []api.ClusterGuest{web}},
		api.RouteGuestResources: []api.GuestResources{{UUID: "uuid", Drives: w.drives}},
		api.RouteGuestSettings:  w.settings,
		api.RouteVolumes:        w.volumes,
	})
	prior.ID = types.StringValue("uuid")
	u := &updater{cluster: c, reached: &prior, next: next}
	require.NoError(t, u.refresh(t.Context()))
	for _, step := range steps {
		require.NoError(t, step(u, t.Context()))
	}
	return submitted()
}

func TestMediumChangesInPlace(t *testing.T) {
	medium := func(source string) guest { return guest{CDROM: types.StringValue(source)} }
	assert.Empty(t, history{}.changed(medium("vg/a").creationArgs(), medium("vg/b").creationArgs(), nil))

	web := runningWeb{
		drives: []api.GuestDrive{
			{Target: "sdz", Device: "cdrom"},
			{Target: "sda", Device: "cdrom", Source: "vg/seed", Seed: true},
			{Target: "sdb", Device: "cdrom", Source: "vg/copy"},
		},
		volumes: catalog{
			{Name: "vg/copy", Tags: []string{model.TagMedium, model.TagGuest + "uuid"}, Disk: api.DiskIdentity{ID: "copy"}},
			{Name: "vg/tools", Disk: api.DiskIdentity{ID: "tools"}},
		},
	}
	deletion := `volume.delete {"volume":"vg/copy"}`
	for _, c := range []struct {
		prior, next guest
		want        []string
	}{
		{medium("/a.iso"), medium("/b.iso"), []string{`guest.insert {"guest":"web","file":"/b.iso","target":"sdb"}`, deletion}},
		{medium("/a.iso"), medium(""), []string{`guest.detach {"guest":"web","disk":"sdb"}`, deletion}},
		{guest{}, medium("vg/tools"), []string{`guest.attach {"guest":"web","volume":"vg/tools","target":"sdb","cdrom":true}`}},
		{guest{}, medium("vg/copy"), nil},
		{medium("/a.iso"), guest{}, nil},
		{medium("other/tools"), medium("vg/tools"), nil},
	} {
		assert.Equal(t, c.want, web.commandsOf(t, c.prior, c.next, (*updater).changeMedium), "%s to %s", c.prior.CDROM, c.next.CDROM)
	}
}

func TestOnlyConfiguredPlacementIsManaged(t *testing.T) {
	rules := api.PlacementRules{Hosts: []string{"kvm-a"}, Apart: "dns"}
	present := must(types.ObjectValueFrom(t.Context(), placementType().AttrTypes, placementRules{Hosts: types.SetNull(types.StringType)}))
	placed := guest{Placement: readPlacement(present, rules)}
	assert.Equal(t, rules, placed.rules())
	assert.True(t, readPlacement(guest{}.Placement, rules).IsNull())

	commands := func(now api.PlacementRules, prior, next guest) []string {
		return runningWeb{rules: now}.commandsOf(t, prior, next, (*updater).setPlacement)
	}
	set := func(hosts []string, apart string) []string {
		change := api.RuleChange{Hosts: &hosts, Apart: &apart, Together: new("")}
		return []string{fmt.Sprintf("guest.set %s", encode(api.GuestSetArgs{Guest: "web", RuleChange: change}))}
	}
	assert.Empty(t, commands(rules, guest{}, guest{}))
	assert.Empty(t, commands(rules, placed, placed))
	assert.Equal(t, set(rules.Hosts, "dns"), commands(api.PlacementRules{Together: "app"}, placed, placed), "it has drifted")
	assert.Equal(t, set(rules.Hosts, "dns"), commands(rules, guest{}, placed), "the rules of ha would end with that")
	assert.Equal(t, set([]string{}, ""), commands(rules, placed, guest{}))
}

func TestGrowthRebootsOnlyIfPending(t *testing.T) {
	sized := func(cpus int64, memory string) guest {
		yes := types.BoolValue(true)
		return guest{
			Name: types.StringValue("web"), CPUs: types.Int64Value(cpus), Memory: types.StringValue(memory),
			Running: yes, AllowReboot: yes, Interfaces: types.ListNull(nicType()),
		}
	}
	small := sized(1, "1G")
	large := sized(2, "2G")
	commands := func(pending ...string) []string {
		web := runningWeb{settings: api.GuestSettings{CPUs: 1, Memory: 1 << 30, MaxCPUs: 4, MaxMemory: 8 << 30, Pending: pending}}
		return web.commandsOf(t, small, large, (*updater).stop, (*updater).set, (*updater).start)
	}
	growth := fmt.Sprintf("guest.set %s", encode(api.GuestSetArgs{Guest: "web", CPUs: 2, Memory: 2 << 30}))
	assert.Equal(t, []string{growth}, commands())
	assert.Equal(t, []string{growth}, commands("boot order: network instead of disk"))
	assert.Equal(t, []string{growth, `guest.reboot {"guest":"web"}`}, commands("CPUs: 2 instead of 1"))

	announcesReboot := func(detail string) bool {
		c, _ := recordingCluster(t, map[string]any{api.RouteCommandPlan: api.CommandPlan{Changes: []api.PlannedChange{{Detail: detail}}}})
		return c.resizeNeedsReboot(t.Context(), small, large)
	}
	assert.False(t, announcesReboot(api.DetailLive))
	assert.True(t, announcesReboot(""))
}

func TestPendingChangesAreParsedOnlyWithoutTheirKinds(t *testing.T) {
	settings := api.GuestSettings{Pending: []string{"maximum memory: 2G", "interface 52:54:00:00:00:01: lan", `description: "CPUs"`}}
	assert.Equal(t, []string{api.PendingSize, api.PendingInterface, api.PendingOther}, pendingKinds(settings))

	settings.PendingKinds = []string{api.PendingOther}
	assert.Equal(t, settings.PendingKinds, pendingKinds(settings))
}

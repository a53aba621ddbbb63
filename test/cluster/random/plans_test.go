package random

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// undescribed are the command types that change nothing, and those that have nothing to do for the administrator's one guest.
// TestPlansForTheWholeCluster covers the latter.
var undescribed = []string{api.KindBackupList, api.KindBackupVerify, api.KindClusterBalance, api.KindClusterRestore}

// subCommands have no step of the administrator, which submits their parents instead.
var subCommands = []string{api.KindVolumeRelocate, api.KindVolumePVMove}

// TestEveryPlanDescribesAndBinds plans each command type, and confirms the plan after a while. Some requests of the administrator
// are refused or change nothing, so it tries several.
func TestEveryPlanDescribesAndBinds(t *testing.T) {
	suite.Ordinary(t)
	const seeds = 12
	for _, kind := range cluster.SortedKeys(all.All(deps.Deps{})) {
		if slices.Contains(subCommands, kind) {
			continue
		}
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			isDescribed := false
			for seed := uint64(1); seed <= seeds && !isDescribed && !t.Failed(); seed++ {
				story, err := onSimulatedHosts(t, seed, func(sim *rig.AdminSim, site admin.Site) error {
					return admin.WithCommand(sim, site, kind, seed, func(r admin.Request) { isDescribed = planAndConfirm(sim, r) })
				})
				require.NoError(t, err, story)
			}
			assert.True(t, isDescribed, "no plan has named a loss or a change")
		})
	}
}

// makeEffective prepares the requests that would find the administrator's guest as they want it.
func makeEffective(sim *rig.AdminSim, r admin.Request) {
	switch args := r.Args.(type) {
	case api.HAArgs:
		opposite := api.KindHADisable
		if r.Kind == api.KindHADisable {
			opposite = api.KindHAEnable
		}
		sim.Submit(r.Host, opposite, api.RegisterArgs{Guest: args.Guest})
	case api.BackupPruneArgs:
		sim.Submit(r.Host, api.KindBackupCreate, api.BackupCreateArgs{Guest: args.Guest, Dir: args.Dir})
	case api.SnapshotPruneArgs:
		time.Sleep(2 * time.Second)
	case api.HostSyncArgs:
		defineNetworkExceptOn(sim, args.Host)
	case api.RegisterArgs:
		if r.Kind == api.KindGuestRegister {
			sim.Submit(r.Host, api.KindHADisable, args)
			sim.Submit(r.Host, api.KindGuestUnregister, args)
		}
	}
}

func defineNetworkExceptOn(sim *rig.AdminSim, lacking string) {
	for name, h := range sim.Cluster.Hosts {
		if name == lacking {
			continue
		}
		dir := h.Dir + objects.NetworkDir
		require.NoError(sim.T, os.MkdirAll(dir, 0o700))
		require.NoError(sim.T, os.WriteFile(dir+"/spare.xml", []byte("<network><name>spare</name></network>"), 0o600))
	}
}

// planAndConfirm reports whether the request was accepted, with a plan that says what it does.
func planAndConfirm(sim *rig.AdminSim, r admin.Request) bool {
	t := sim.T
	makeEffective(sim, r)
	sim.Observe()
	plan, err := sim.Plan(r.Host, r.Kind, r.Args)
	if err != nil {
		sim.Submit(r.Host, r.Kind, r.Args)
		return false
	}

	_, err = sim.Confirm(r.Host, r.Kind, r.Args, plan.Digest+"0")
	require.Equal(t, api.KindPlanChanged, api.KindOf(err), "another digest: %v", err)

	time.Sleep(70 * time.Second)
	_, err = sim.Confirm(r.Host, r.Kind, r.Args, plan.Digest)
	if api.KindOf(err) == api.KindPlanChanged {
		later, _ := sim.Plan(r.Host, r.Kind, r.Args)
		require.Failf(t, "the digest is unstable", "first %+v\nthen %+v", plan, later)
	}
	saysSomething := len(plan.Losses)+len(plan.Changes) > 0 || slices.Contains(undescribed, r.Kind)
	return err == nil && saysSomething
}

package volume

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func setChain(r *cluster.JobRig, names string) {
	disk := ""
	if names != "" {
		disk = "<disk type='block'>" + cluster.ChainXML(strings.Fields(names)...) + "<target dev='vda'/></disk>"
	}
	cluster.RewriteStatus(r.T, r.A, cluster.VM1With("<devices>"+strings.ReplaceAll(disk, "/dev/vg_san/file", "/srv/file")+"</devices>"))
}

// outdated lists the volumes with tags that forbid a start or a revert.
func outdated(t *testing.T, h *cluster.Host) string {
	t.Helper()
	volumes, err := h.Engine().Inventory(ctx, "vg_san")
	require.NoError(t, err)
	var all []string
	for _, v := range volumes {
		assert.False(t, v.Template() || v.Frozen() && !v.HasTag(model.TagShared), v.Tags)
		if v.HasTag(model.TagSuperseded) {
			assert.Empty(t, v.TagsWith(model.TagLink), "%s may be reused", v.LV)
		}
		for _, tag := range []string{model.TagFrozen, model.TagSuperseded, model.TagModified} {
			if v.HasTag(tag) {
				all = append(all, v.LV+strings.TrimPrefix(tag, "virtlvm"))
			}
		}
	}
	return strings.Join(all, " ")
}

func TestLayersFollowTheChain(t *testing.T) {
	suite.Ordinary(t)
	for chains, want := range map[string]string{
		"other top mid base":                                 "top.frozen",
		"file other top mid base":                            "other.frozen top.frozen",
		"other top mid base,other":                           "top.frozen",
		"other top mid base,top mid base":                    "other.superseded",
		"other top mid base,top mid base,other top mid base": "top.frozen",
		"file top mid base,top mid base":                     "",
		"mid base":                                           "top.superseded",
		"file":                                               "top.superseded",
		"top":                                                "",
		",other":                                             "",
	} {
		for _, daemon := range []string{"running", "restarted"} {
			cluster.WithJobRig(t, chains+" "+daemon, func(r *cluster.JobRig) {
				for chain := range strings.SplitSeq(chains, ",") {
					if daemon == "restarted" {
						r.A.StopDaemon()
					}
					if setChain(r, chain); daemon == "restarted" {
						r.A.StartDaemon()
					}
					cluster.Reconcile(r.A)
				}
				assert.Equal(r, want, outdated(r.T, r.B))
			})
		}
	}
}

func TestLayersAfterACopyOntoASupersededVolume(t *testing.T) {
	suite.Ordinary(t)
	cluster.WithJobRig(t, "pivot", func(r *cluster.JobRig) {
		r.LVChange(r.A, "--addtag", model.TagSuperseded, "vg_san/other")
		r.RunJobs("", "<mirror type='block' job='copy'>"+cluster.ChainXML("other")+"</mirror>")
		assert.Equal(r, "other.superseded", outdated(r.T, r.B))
		setChain(r, "other")
		cluster.Reconcile(r.A)
		assert.Equal(r, "top.superseded", outdated(r.T, r.B))
	})
}

func TestLayersOfSnapshots(t *testing.T) {
	suite.Ordinary(t)
	cluster.WithJobRig(t, "a command sets its own tags", func(r *cluster.JobRig) {
		_, err := record.Store{Engine: r.A.Engine(), Root: r.A.Dir}.Open(ctx, activation.Owner{Key: "k", Guest: cluster.UUID(1)}, cluster.UUID(1),
			"vm1", "vg_san")
		require.NoError(r, err)
		setChain(r, "other top mid base")
		cluster.Reconcile(r.A)
		assert.Empty(r, outdated(r.T, r.B))
	})
	cluster.WithJobRig(t, "a manual commit invalidates a snapshot", func(r *cluster.JobRig) {
		r.LVChange(r.A, "--addtag", model.TagLayer+cluster.UUID(1), "--addtag", model.TagFrozen, "--addtag", model.TagShared, "vg_san/base")
		r.RunJobs(cluster.CommitJobXML, "")
		r.Allowed("ex sh ex un")
		assert.Equal(r, "base.frozen base.modified", outdated(r.T, r.B))
	})
}

func TestLayersOfAStoppedGuest(t *testing.T) {
	suite.Ordinary(t)
	overlay := cluster.Disk{Path: "spare", Format: "qcow2"}
	for name, snapshot := range map[string]func(*testing.T, *cluster.Cluster, *cluster.Host){
		"run": func(t *testing.T, _ *cluster.Cluster, a *cluster.Host) {
			require.NoError(t, cluster.StartTool(a, cluster.FirstTool, cluster.WholeGuest))
			cluster.Define(t, a, "vm1", 1, overlay)
			assert.Empty(t, cluster.ExitTool(t, a, cluster.FirstTool))
		},
		"run, and tagging fails at first": func(t *testing.T, c *cluster.Cluster, a *cluster.Host) {
			require.NoError(t, cluster.StartTool(a, cluster.FirstTool, cluster.WholeGuest))
			cluster.Define(t, a, "vm1", 1, overlay)
			cluster.AddFault(t, c, san.Fault{Kind: san.FaultExit, Host: a.Name, Tool: "lvchange", Match: "--addtag", Stderr: "  I/O error\n"})
			assert.NotEmpty(t, cluster.ExitTool(t, a, cluster.FirstTool))
			cluster.Reconcile(a)
			assert.Equal(t, "ex", a.Mode("vm1"))
			require.NoError(t, c.SAN.ClearFaults())
			cluster.Reconcile(a)
		},
		"activate": func(t *testing.T, _ *cluster.Cluster, a *cluster.Host) {
			_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "root")
			require.NoError(t, err)
			cluster.Define(t, a, "vm1", 1, overlay)
			_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "root")
			require.NoError(t, err)
		},
		"seen only by the stopped hook": func(t *testing.T, _ *cluster.Cluster, a *cluster.Host) {
			require.NoError(t, a.Virt.Start(ctx, "vm1"))
			cluster.Reconcile(a)
			call := api.HookCall{Guest: "vm1", Op: "stopped", XML: []byte(cluster.VM1With(
				"<devices><disk type='block'><driver type='qcow2'/><source dev='/dev/vg_san/spare'/><target dev='vda'/></disk></devices>"))}
			call.Stamp.BootID = a.Engine().Engine.BootID
			a.Engine().Hook(ctx, call)
			require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
		},
		"stopped while the daemon is down": func(t *testing.T, _ *cluster.Cluster, a *cluster.Host) {
			require.NoError(t, a.Virt.Start(ctx, "vm1"))
			a.StopDaemon()
			cluster.Define(t, a, "vm1", 1, overlay)
			require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
			a.StartDaemon()
			cluster.Reconcile(a)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, a, b := cluster.ToolHosts(t)
				cluster.MakeOverlay(t, c, "spare", "/dev/vg_san/vm1", "qcow2")
				snapshot(t, c, a)
				assert.Equal(t, "un un un", cluster.ToolModes(a))
				assert.Empty(t, a.Engine().Status(ctx).Problems)
				require.ErrorContains(t, b.Virt.Start(ctx, "vm1"), "vg_san/vm1 is an outdated layer")
				cluster.Define(t, b, "vm1", 1, overlay)
				require.NoError(t, b.Virt.Start(ctx, "vm1"))
			})
		})
	}
}

func TestLayersIgnoreAnEditedDefinition(t *testing.T) {
	suite.Ordinary(t)
	_, a, _ := cluster.ToolHosts(t)
	require.NoError(t, cluster.StartTool(a, cluster.FirstTool, cluster.WholeGuest))
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "base"})
	assert.Empty(t, cluster.ExitTool(t, a, cluster.FirstTool))
	assert.Empty(t, outdated(t, a))
}

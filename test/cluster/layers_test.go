package cluster

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func setChain(r *JobRig, names string) {
	disk := ""
	if names != "" {
		disk = "<disk type='block'>" + ChainXML(strings.Fields(names)...) + "<target dev='vda'/></disk>"
	}
	RewriteStatus(r.T, r.A, VM1With("<devices>"+strings.ReplaceAll(disk, "/dev/vg_san/file", "/srv/file")+"</devices>"))
}

// outdated lists the volumes with tags that forbid a start or a revert.
func outdated(t *testing.T, h *Host) string {
	t.Helper()
	volumes, err := h.Engine().Inventory(ctx, "vg_san")
	require.NoError(t, err)
	var all []string
	for _, v := range volumes {
		assert.False(t, v.Template() || v.Frozen() && !v.HasTag(model.TagShared), v.Tags)
		if v.HasTag(model.TagSuperseded) {
			assert.Empty(t, v.TagsWith(storage.TagLink), "%s may be reused", v.LV)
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
			WithJobRig(t, chains+" "+daemon, func(r *JobRig) {
				for chain := range strings.SplitSeq(chains, ",") {
					if daemon == "restarted" {
						r.A.StopDaemon()
					}
					if setChain(r, chain); daemon == "restarted" {
						r.A.StartDaemon()
					}
					Reconcile(r.A)
				}
				assert.Equal(r, want, outdated(r.T, r.B))
			})
		}
	}
}

func TestLayersAfterACopyOntoASupersededVolume(t *testing.T) {
	suite.Ordinary(t)
	WithJobRig(t, "pivot", func(r *JobRig) {
		r.LVChange(r.A, "--addtag", model.TagSuperseded, "vg_san/other")
		r.RunJobs("", "<mirror type='block' job='copy'>"+ChainXML("other")+"</mirror>")
		assert.Equal(r, "other.superseded", outdated(r.T, r.B))
		setChain(r, "other")
		Reconcile(r.A)
		assert.Equal(r, "top.superseded", outdated(r.T, r.B))
	})
}

func TestLayersOfSnapshots(t *testing.T) {
	suite.Ordinary(t)
	WithJobRig(t, "a command sets its own tags", func(r *JobRig) {
		_, err := record.Store{Engine: r.A.Engine(), Root: r.A.Dir}.Open(ctx, activation.Work{Key: "k", Guest: UUID(1)}, UUID(1), "vm1", "vg_san")
		require.NoError(r, err)
		setChain(r, "other top mid base")
		Reconcile(r.A)
		assert.Empty(r, outdated(r.T, r.B))
	})
	WithJobRig(t, "a manual commit invalidates a snapshot", func(r *JobRig) {
		r.LVChange(r.A, "--addtag", model.TagLayer+UUID(1), "--addtag", model.TagFrozen, "--addtag", model.TagShared, "vg_san/base")
		r.RunJobs(CommitJobXML, "")
		r.Allowed("ex sh ex un")
		assert.Equal(r, "base.frozen base.modified", outdated(r.T, r.B))
	})
}

func TestLayersOfAStoppedGuest(t *testing.T) {
	suite.Ordinary(t)
	overlay := Disk{Path: "spare", Format: "qcow2"}
	for name, snapshot := range map[string]func(*testing.T, *Cluster, *Host){
		"run": func(t *testing.T, _ *Cluster, a *Host) {
			require.NoError(t, StartTool(a, FirstTool, WholeGuest))
			Define(t, a, "vm1", 1, overlay)
			assert.Empty(t, ExitTool(t, a, FirstTool))
		},
		"run, and tagging fails at first": func(t *testing.T, c *Cluster, a *Host) {
			require.NoError(t, StartTool(a, FirstTool, WholeGuest))
			Define(t, a, "vm1", 1, overlay)
			AddFault(t, c, san.Fault{Kind: san.FaultExit, Host: a.Name, Tool: "lvchange", Match: "--addtag", Stderr: "  I/O error\n"})
			assert.NotEmpty(t, ExitTool(t, a, FirstTool))
			Reconcile(a)
			assert.Equal(t, "ex", a.Mode("vm1"))
			require.NoError(t, c.SAN.ClearFaults())
			Reconcile(a)
		},
		"activate": func(t *testing.T, _ *Cluster, a *Host) {
			_, err := a.Engine().Activate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "root")
			require.NoError(t, err)
			Define(t, a, "vm1", 1, overlay)
			_, err = a.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/vm1"}, "root")
			require.NoError(t, err)
		},
		"seen only by the stopped hook": func(t *testing.T, _ *Cluster, a *Host) {
			require.NoError(t, a.Virt.Start(ctx, "vm1"))
			Reconcile(a)
			call := api.HookCall{Guest: "vm1", Op: "stopped", XML: []byte(VM1With(
				"<devices><disk type='block'><driver type='qcow2'/><source dev='/dev/vg_san/spare'/><target dev='vda'/></disk></devices>"))}
			call.Stamp.BootID = a.Engine().Engine.BootID
			a.Engine().Hook(ctx, call)
			require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
		},
		"stopped while the daemon is down": func(t *testing.T, _ *Cluster, a *Host) {
			require.NoError(t, a.Virt.Start(ctx, "vm1"))
			a.StopDaemon()
			Define(t, a, "vm1", 1, overlay)
			require.NoError(t, a.Virt.Destroy(ctx, "vm1"))
			a.StartDaemon()
			Reconcile(a)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, a, b := ToolHosts(t)
				MakeOverlay(t, c, "spare", "/dev/vg_san/vm1", "qcow2")
				snapshot(t, c, a)
				assert.Equal(t, "un un un", ToolModes(a))
				assert.Empty(t, a.Engine().Status(ctx).Problems)
				require.ErrorContains(t, b.Virt.Start(ctx, "vm1"), "vg_san/vm1 is an outdated layer")
				Define(t, b, "vm1", 1, overlay)
				require.NoError(t, b.Virt.Start(ctx, "vm1"))
			})
		})
	}
}

func TestLayersIgnoreAnEditedDefinition(t *testing.T) {
	suite.Ordinary(t)
	_, a, _ := ToolHosts(t)
	require.NoError(t, StartTool(a, FirstTool, WholeGuest))
	Define(t, a, "vm1", 1, Disk{Path: "base"})
	assert.Empty(t, ExitTool(t, a, FirstTool))
	assert.Empty(t, outdated(t, a))
}

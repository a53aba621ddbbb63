package locking

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// beforeLocks calls do before each activation of vg_san/late on a host, with the number of that attempt.
func beforeLocks(h *cluster.Host, do func(attempt int)) {
	attempts := 0
	h.Cluster.At.Set(func(_ context.Context, d *cluster.Daemon, p cluster.Point) {
		activates := p.What == "lvchange -aey vg_san/late" || p.What == "lvchange -asy vg_san/late"
		if d.Host == h && !p.After && activates {
			attempts++
			do(attempts)
		}
	})
}

func addTag(t *testing.T, h *cluster.Host, tag, volume string) {
	out, err := h.Run("lvchange", "--addtag", tag, volume)
	assert.NoError(t, err, out)
}

func lateTagHosts(t *testing.T) (a, b *cluster.Host) {
	c := cluster.New(t, "kvm-a", "kvm-b")
	cluster.AddVolumes(t, c, "vm1", "late", "other")
	a = c.Hosts["kvm-a"]
	cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
	cluster.Define(t, a, "vm2", 2, cluster.Disk{Path: "late"})
	return a, c.Hosts["kvm-b"]
}

func TestATagBetweenTheListingAndTheLockCounts(t *testing.T) {
	suite.Ordinary(t)
	start := func(_ *testing.T, h *cluster.Host) error { return h.Virt.Start(ctx, "vm2") }
	restore := func(_ *testing.T, h *cluster.Host) error { return h.Virt.Restore(ctx, "vm2") }
	run := func(_ *testing.T, h *cluster.Host) error {
		return cluster.StartTool(h, cluster.FirstTool, api.ProcessHoldRequest{Volumes: []string{"vg_san/late"}, Program: "tool"})
	}
	activate := func(_ *testing.T, h *cluster.Host) error {
		return h.Operate(ctx, api.VolumeRequest{Volume: "vg_san/late"}, true)
	}
	hotPlug := func(t *testing.T, h *cluster.Host) error {
		require.NoError(t, h.Virt.Start(ctx, "vm1"))
		out, err := h.Run("lvchange", "-asy", "vg_san/late") // libvirt needs a device before it asks
		require.NoError(t, err, out)
		return h.Virt.Attach(ctx, "vm1", fakevirt.Device{Path: "/dev/vg_san/late", Format: "raw", Target: "vdb"}, false)
	}
	for name, tc := range map[string]struct {
		lock         func(*testing.T, *cluster.Host) error
		tag, refusal string
	}{
		"start, frozen":     {start, model.TagFrozen, "outdated layer"},
		"start, superseded": {start, model.TagSuperseded, "out of date"},
		"start, incomplete": {start, model.TagIncomplete + "kvm-b-1", "is incomplete"},
		"start, template":   {start, model.TagShared, "a template or cluster disk"},
		"restore":           {restore, model.TagMemory + "1:written:g::1:2", "saved memory is outdated"},
		"run":               {run, model.TagCompacting, "is being compacted"},
		"activation":        {activate, model.TagShared, "activate it with --shared"},
		"hot-plug":          {hotPlug, model.TagFrozen, "a snapshot has frozen it"},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := lateTagHosts(t)
			beforeLocks(a, func(int) { addTag(t, b, tc.tag, "vg_san/late") })
			require.ErrorContains(t, tc.lock(t, a), tc.refusal)
		})
	}
}

func TestACommandReadsTheTagsUnderItsLock(t *testing.T) {
	suite.Ordinary(t)
	for _, role := range []model.Role{model.RoleBacking, model.RoleWritable} {
		a, b := lateTagHosts(t)
		beforeLocks(a, func(int) { addTag(t, b, model.TagSuperseded, "vg_san/late") })
		v, err := a.Engine().Acquire(ctx, activation.Owner{Key: "k"}, "vg_san/late", role)
		require.NoError(t, err)
		assert.True(t, v.HasTag(model.TagSuperseded), role)
	}
}

func TestAStartInABusyVolumeGroup(t *testing.T) {
	suite.Ordinary(t)
	const unconditional = 3
	for _, frozen := range []bool{false, true} {
		a, b := lateTagHosts(t)
		beforeLocks(a, func(attempt int) {
			addTag(t, b, fmt.Sprint("change", attempt), "vg_san/other")
			if frozen && attempt == unconditional {
				addTag(t, b, model.TagFrozen, "vg_san/late")
			}
		})
		err := a.Virt.Start(ctx, "vm2")
		if frozen {
			require.ErrorContains(t, err, "outdated layer")
			cluster.AwaitSettled(t, a)
			assert.Equal(t, "un", a.Mode("late"))
			continue
		}
		require.NoError(t, err)
		assert.Equal(t, "ex", a.Mode("late"))
	}
}

func TestAStartThatOverlapsASaveVoidsItsMark(t *testing.T) {
	suite.Ordinary(t)
	a, b := lateTagHosts(t)
	beforeLocks(a, func(attempt int) {
		if attempt == 1 {
			addTag(t, b, model.TagMemory+"1:saved:"+cluster.UUID(2)+":A.1:1:2", "vg_san/late")
		}
	})
	require.NoError(t, a.Virt.Start(ctx, "vm2"))
	tags, err := b.Run("lvs", "--noheadings", "-o", "lv_tags", "vg_san/late")
	require.NoError(t, err)
	assert.True(t, strings.HasPrefix(strings.TrimSpace(tags), model.TagMemory+"1:written:"), tags)
}

package guest

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestCloneKeepsSharedDisks(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.AddVolume("vg_san", "iso", rig.Size)
	r.AddVolume("vg_san", "quorum", rig.Size)
	r.CloneSource(cluster.Disk{Path: "iso", Extra: "<readonly/>"}, cluster.Disk{Path: "quorum", Extra: "<shareable/>"})
	assert.Contains(t, r.Completes(api.KindGuestClone, rig.CloneArgs), "both guests write: vdc")
	r.Cloned(true, "vg_san/new-vda", "vg_san/iso", "vg_san/quorum")
	assert.True(t, bytes.Equal(rig.Pattern(), r.Content("vg_san/new-vda")))
	assert.Contains(t, r.Completes(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "a <b>", ToVG: "vg_two"}), "vg_two/guest-a.b.-")

	r.Completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/quorum"})
	r.Rejects(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/quorum"}, "shareable")
}

func TestTemplateAndLinkedClone(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.CloneSource()
	r.Rejects(api.KindGuestClone, rig.LinkedArgs, "'virtlvm volume template vg_san/vm1'")
	r.Rejects(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/vm1", Format: "qcow2"}, "is raw, not qcow2")
	for range 2 {
		assert.Contains(t, r.Completes(api.KindVolumeTemplate, rig.TemplateArgs), "guest vm1 can be cloned, but cannot start")
	}
	r.Completes(api.KindGuestClone, rig.LinkedArgs)
	r.Cloned(true, "vg_san/new-vda")
	assert.Contains(t, r.Completes(api.KindGuestClone, api.CloneArgs{Guest: "new", Name: "next", Linked: true}), "depends on /dev/vg_san/vm1")
	for _, name := range []string{"new", "next"} {
		r.Completes(api.KindGuestUnregister, api.RegisterArgs{Guest: name})
		require.NoError(t, r.A.Virt.UndefineStopped(ctx, name))
		r.Rejects(api.KindVolumeTemplate, rig.UndoArgs, "is a backing image of vg_san/"+name+"-vda")
		r.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/" + name + "-vda"})
	}
	r.B.StopDaemon()
	r.Rejects(api.KindVolumeTemplate, rig.UndoArgs, "cannot determine")
	r.B.StartDaemon()
	r.Completes(api.KindVolumeTemplate, rig.UndoArgs)
	assert.Empty(t, r.Tags("vg_san/vm1"))
}

func TestTemplateSurvivesCrashes(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(*rig.Rig) {}, func(t *testing.T, r *rig.Rig) {
		r.Completes(api.KindVolumeTemplate, rig.TemplateArgs)
		assert.ElementsMatch(t, []string{model.TagShared, "virtlvm.format=raw"}, r.Tags("vg_san/vm1"))
		r.Released(r.A)
	})
}

func TestCloneRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartVM1()
	r.Rejects(api.KindGuestClone, rig.CloneArgs, "is running on kvm-a")
	r.Rejects(api.KindVolumeTemplate, rig.TemplateArgs, "shut down the guest")
	_, err := r.Ask(r.B, api.KindGuestClone, rig.CloneArgs)
	require.ErrorContains(t, err, "is running on kvm-a")

	r = rig.New(t)
	r.CloneSource()
	require.NoError(t, os.WriteFile(r.A.Dir+"/file_VARS.fd", nil, 0o600))
	_, err = r.B.Virt.Define(ctx, cluster.XML("remote", cluster.UUID(2)))
	require.NoError(t, err)
	for name, message := range map[string]string{
		"vm1": "already exists on kvm-a", "remote": "already exists on kvm-b",
		"file": "/file_VARS.fd already exists", "../x": "invalid guest name",
	} {
		r.Rejects(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: name}, message)
	}
	r.B.StopDaemon()
	r.Rejects(api.KindGuestClone, rig.CloneArgs, "cannot determine whether another host")
}

func TestCloneRollsBack(t *testing.T) {
	suite.Ordinary(t)
	for message, disturb := range map[string]func(*rig.Rig, *rig.Work){
		"cancelled":                       func(_ *rig.Rig, w *rig.Work) { w.Cancel("test") },
		"definition of guest vm1 changed": func(r *rig.Rig, _ *rig.Work) { r.CloneSource(cluster.Disk{Path: "other"}) },
		"already exists on kvm-b": func(r *rig.Rig, _ *rig.Work) {
			_, err := r.B.Virt.Define(ctx, cluster.XML("new", cluster.UUID(2)))
			require.NoError(r.T, err)
		},
		"invalid XML": func(r *rig.Rig, _ *rig.Work) {
			r.Away = api.NewError(api.KindInternal, "invalid XML")
			r.Unresponsive.Store(true)
		},
	} {
		t.Run(message, func(t *testing.T) {
			r := rig.New(t)
			r.CloneSource()
			w := r.MustAsk(r.A, api.KindGuestClone, rig.CloneArgs)
			w.Begun = true
			require.NoError(t, r.Kind(r.A, w.Kind).Start(ctx, w.Command))
			disturb(r, w)
			assert.Contains(t, w.End().Reason, message)
			r.Cloned(false, "vg_san/new-vda")
		})
	}
}

func TestCloneIsAllOrNothing(t *testing.T) {
	suite.Sweep(t)
	rig.EachCrash(t, func(r *rig.Rig) {
		r.AddVolume("vg_two", "data", rig.Size)
		r.CloneSource(cluster.Disk{Path: "/dev/vg_two/data"})
		r.Completes(api.KindVolumeTemplate, rig.TemplateArgs)
	}, func(_ *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindGuestClone, rig.LinkedArgs).End()
		r.Cloned(v.Outcome == command.Done || r.Kill.Hit == "", "vg_san/new-vda", "vg_two/new-vdb")
		if v.Outcome == command.Done {
			assert.Len(r.T, r.A.Engine().CachedTagged(model.TagRegistered), 1, "a clone is complete only with its registration")
		}
	})
}

func TestCloneCopiesAFileToAVolume(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	file := t.TempDir() + "/disk.qcow2"
	rig.QEMUTool(t, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", r.Data("vg_san/vm1"), file)
	cluster.Define(t, r.A, "vm1", 1, cluster.Disk{Path: file, Format: "qcow2"})
	r.Rejects(api.KindGuestClone, rig.CloneArgs, "--to-vg")
	r.Completes(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "new", ToVG: "vg_two"})
	rig.QEMUTool(t, "qemu-img", "compare", file, r.Data("vg_two/new-vda"))

	require.NoError(t, os.Truncate(file, rig.Size/2))
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "cut", ToVG: "vg_two"}).End().Reason, "truncated")
	assert.False(t, r.Exists("vg_two/cut-vda"))
}

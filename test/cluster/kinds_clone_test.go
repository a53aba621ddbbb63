package cluster

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
)

func TestCloneKeepsSharedDisks(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.volume("vg_san", "iso", rigSize)
	r.volume("vg_san", "quorum", rigSize)
	r.cloneSource(Disk{Path: "iso", Extra: "<readonly/>"}, Disk{Path: "quorum", Extra: "<shareable/>"})
	assert.Contains(t, r.completes(api.KindGuestClone, cloneArgs), "both guests write: vdc")
	r.cloned(true, "vg_san/new-vda", "vg_san/iso", "vg_san/quorum")
	assert.True(t, bytes.Equal(pattern(), r.content("vg_san/new-vda")))
	assert.Contains(t, r.completes(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "a <b>", ToVG: "vg_two"}), "vg_two/guest-a.b.-")

	r.completes(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/quorum"})
	r.rejects(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/top", Backing: "vg_san/quorum"}, "shareable")
}

func TestTemplateAndLinkedClone(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.cloneSource()
	r.rejects(api.KindGuestClone, linkedArgs, "'virtlvm volume template vg_san/vm1'")
	r.rejects(api.KindVolumeTemplate, api.TemplateArgs{Volume: "vg_san/vm1", Format: "qcow2"}, "is raw, not qcow2")
	for range 2 {
		assert.Contains(t, r.completes(api.KindVolumeTemplate, templateArgs), "guest vm1 can be cloned, but cannot start")
	}
	r.completes(api.KindGuestClone, linkedArgs)
	r.cloned(true, "vg_san/new-vda")
	assert.Contains(t, r.completes(api.KindGuestClone, api.CloneArgs{Guest: "new", Name: "next", Linked: true}), "depends on /dev/vg_san/vm1")
	for _, name := range []string{"new", "next"} {
		require.NoError(t, r.a.Virt.UndefineStopped(ctx, name))
		r.rejects(api.KindVolumeTemplate, undoArgs, "is a backing image of vg_san/"+name+"-vda")
		r.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/" + name + "-vda"})
	}
	r.b.StopDaemon()
	r.rejects(api.KindVolumeTemplate, undoArgs, "cannot determine")
	r.b.StartDaemon()
	r.completes(api.KindVolumeTemplate, undoArgs)
	assert.Empty(t, r.tags("vg_san/vm1"))
}

func TestTemplateSurvivesCrashes(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(*rig) {}, func(t *testing.T, r *rig) {
		r.completes(api.KindVolumeTemplate, templateArgs)
		assert.ElementsMatch(t, []string{model.TagShared, "virtlvm.format=raw"}, r.tags("vg_san/vm1"))
		r.released(r.a)
	})
}

func TestCloneRefusals(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.startVM1()
	r.rejects(api.KindGuestClone, cloneArgs, "is running on kvm-a")
	r.rejects(api.KindVolumeTemplate, templateArgs, "shut down the guest")
	_, err := r.ask(r.b, api.KindGuestClone, cloneArgs)
	require.ErrorContains(t, err, "is running on kvm-a")

	r = newRig(t)
	r.cloneSource()
	require.NoError(t, os.WriteFile(r.a.dir+"/file_VARS.fd", nil, 0o600))
	_, err = r.b.Virt.Define(ctx, XML("remote", UUID(2)))
	require.NoError(t, err)
	for name, message := range map[string]string{
		"vm1": "already exists on kvm-a", "remote": "already exists on kvm-b",
		"file": "/file_VARS.fd already exists", "../x": "invalid guest name",
	} {
		r.rejects(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: name}, message)
	}
	r.b.StopDaemon()
	r.rejects(api.KindGuestClone, cloneArgs, "cannot determine whether another host")
}

func TestCloneRollsBack(t *testing.T) {
	suite.Ordinary(t)
	for message, disturb := range map[string]func(*rig, *work){
		"cancelled":                       func(_ *rig, w *work) { w.cancel("test") },
		"definition of guest vm1 changed": func(r *rig, _ *work) { r.cloneSource(Disk{Path: "other"}) },
		"already exists on kvm-b": func(r *rig, _ *work) {
			_, err := r.b.Virt.Define(ctx, XML("new", UUID(2)))
			require.NoError(r.t, err)
		},
		"invalid XML": func(r *rig, _ *work) {
			r.away = api.NewError(api.KindInternal, "invalid XML")
			r.unresponsive.Store(true)
		},
	} {
		t.Run(message, func(t *testing.T) {
			r := newRig(t)
			r.cloneSource()
			w := r.mustAsk(r.a, api.KindGuestClone, cloneArgs)
			w.begun = true
			require.NoError(t, r.kind(r.a, w.kind).Start(ctx, w.c))
			disturb(r, w)
			assert.Contains(t, w.end().Reason, message)
			r.cloned(false, "vg_san/new-vda")
		})
	}
}

func TestCloneIsAllOrNothing(t *testing.T) {
	suite.Sweep(t)
	eachCrash(t, func(r *rig) {
		r.volume("vg_two", "data", rigSize)
		r.cloneSource(Disk{Path: "/dev/vg_two/data"})
		r.completes(api.KindVolumeTemplate, templateArgs)
	}, func(_ *testing.T, r *rig) {
		v := r.mustAsk(r.a, api.KindGuestClone, linkedArgs).end()
		r.cloned(v.Outcome == command.Done || r.kill.hit == "", "vg_san/new-vda", "vg_two/new-vdb")
	})
}

func TestCloneCopiesAFileToAVolume(t *testing.T) {
	suite.Ordinary(t)
	r := newRig(t)
	r.images = &realImages{r: r}
	file := t.TempDir() + "/disk.qcow2"
	qemuTool(t, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", r.data("vg_san/vm1"), file)
	define(t, r.a, "vm1", 1, Disk{Path: file, Format: "qcow2"})
	r.rejects(api.KindGuestClone, cloneArgs, "--to-vg")
	r.completes(api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "new", ToVG: "vg_two"})
	qemuTool(t, "qemu-img", "compare", file, r.data("vg_two/new-vda"))

	require.NoError(t, os.Truncate(file, rigSize/2))
	assert.Contains(t, r.mustAsk(r.a, api.KindGuestClone, api.CloneArgs{Guest: "vm1", Name: "cut", ToVG: "vg_two"}).end().Reason, "truncated")
	assert.False(t, r.exists("vg_two/cut-vda"))
}

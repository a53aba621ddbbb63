package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

func (m mortalVirt) Define(ctx context.Context, xml string) error {
	return guardedErr(m.k, "define", func() error {
		return m.call("", func(string) error {
			_, err := m.h.Virt.Define(ctx, []byte(xml))
			return err
		})
	})
}

var (
	cloneArgs    = api.CloneArgs{Guest: "vm1", Name: "new"}
	linkedArgs   = api.CloneArgs{Guest: "vm1", Name: "new", Linked: true}
	templateArgs = api.TemplateArgs{Volume: "vg_san/vm1"}
	undoArgs     = api.TemplateArgs{Volume: "vg_san/vm1", Undo: true}
)

func (r *rig) rejects(kind string, args any, message string) {
	r.t.Helper()
	_, err := r.ask(r.a, kind, args)
	require.ErrorContains(r.t, err, message)
}

// cloneSource gives vm1 UEFI variables and further disks.
func (r *rig) cloneSource(more ...Disk) {
	doc := XML("vm1", UUID(1), append([]Disk{{Path: "vm1"}}, more...)...)
	_, err := r.a.Virt.Define(ctx, bytes.Replace(doc, []byte("</os>"), []byte("<nvram>/vm1_VARS.fd</nvram></os>"), 1))
	require.NoError(r.t, err)
	require.NoError(r.t, os.WriteFile(r.a.dir+"/vm1_VARS.fd", []byte("variables"), 0o600))
}

// taggingHangs lets every attempt to add a tag time out.
func taggingHangs(r *rig) (open func(), there func() bool) {
	fault(r.t, r.c, san.Fault{Kind: san.FaultHang, Host: "kvm-a", Tool: "lvchange", Match: "--addtag"})
	return func() { require.NoError(r.t, r.c.SAN.ClearFaults()) }, func() bool { return true }
}

// cloned checks that the clone exists completely or not at all, and that the source is intact.
func (r *rig) cloned(want bool, volumes ...string) {
	r.t.Helper()
	doc, err := os.ReadFile(r.a.dir + "/etc/libvirt/qemu/new.xml")
	assert.Equal(r.t, want, err == nil)
	assert.NotContains(r.t, string(doc), UUID(1))
	variables, _ := os.ReadFile(r.a.dir + "/new_VARS.fd")
	assert.Equal(r.t, want, string(variables) == "variables")
	for _, name := range volumes {
		if require.Equal(r.t, want, r.exists(name), name); want {
			assert.Contains(r.t, string(doc), "/dev/"+name)
			assert.NotContains(r.t, fmt.Sprint(r.tags(name)), model.TagIncomplete)
			assert.Equal(r.t, "off", r.state(r.a, name))
		}
	}
	assert.Empty(r.t, r.a.Engine().Holding())
	assert.True(r.t, bytes.Equal(pattern(), r.content("vg_san/vm1")))
}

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

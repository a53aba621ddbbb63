package volume

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/storage"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// flattening plans a command whose block pull makes progress.
func flattening(m *rig.DiskModel, volume string) *rig.Work {
	w := m.MustAsk(m.A, api.KindVolumeFlatten, api.FlattenArgs{Volume: volume})
	w.Tick = func(command.Status) { _ = m.CompletePull(m.A, "vm1", "vda") } // fails without a job
	return w
}

func flatten(m *rig.DiskModel, volume string) (result api.FlattenResult) {
	m.T.Helper()
	w := flattening(m, volume)
	v := w.End()
	require.Equal(m.T, command.Done, v.Outcome, v.Reason)
	require.NoError(m.T, json.Unmarshal(w.Result, &result))
	verifyFlat(m)
	return result
}

func verifyFlat(m *rig.DiskModel) {
	m.T.Helper()
	m.Verify()
	layers := m.LayerFiles("vm1")
	require.Len(m.T, layers, 1)
	assert.NotRegexp(m.T, `virtlvm\.(backing|layer)`, m.Tags(layers[0].Volume))
}

func TestFlattenLinkedClone(t *testing.T) {
	suite.Ordinary(t)
	for _, thin := range []bool{false, true} {
		stoppedAndRunning(t, fmt.Sprint("thin=", thin), func(t *testing.T, live bool) {
			m := rig.LinkedClone(rig.New(t), thin)
			m.ChangeLV("--addtag", "owner=db", "vg_san/top")
			if live {
				m.SetPower(true)
			}
			assert.Equal(t, []string{"vg_san/vm1"}, flatten(m, "vg_san/top").FormerBacking)
			assert.Contains(t, m.Tags("vg_san/top"), "owner=db")
			assert.Equal(t, thin, strings.Contains(fmt.Sprint(m.Tags("vg_san/top")), model.TagThin))
			assert.Equal(t, "off", m.State(m.A, "vg_san/vm1"))
			assert.True(t, bytes.Equal(rig.Pattern(), m.Content("vg_san/vm1")))

			m.Completes(api.KindVolumeTemplate, rig.UndoArgs)
			m.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
			assert.Empty(t, flatten(m, "vg_san/top").FormerBacking)
			if live {
				m.SetPower(false)
			}
			require.NoError(t, m.B.Virt.Start(ctx, "vm1"))
		})
	}
}

// The record of the snapshots is lost, so their layers keep tags that nothing else removes.
func TestFlattenLeftoverLayers(t *testing.T) {
	suite.Ordinary(t)
	for _, kind := range []string{"raw", "thin", storage.LUKS} {
		stoppedAndRunning(t, kind, func(t *testing.T, live bool) {
			m := twoSnapshots(rig.New(t), kind)
			layers := m.LayerFiles("vm1")
			m.Rejects(api.KindVolumeFlatten, api.FlattenArgs{Volume: layers[0].Volume}, "belongs to the snapshots of guest vm1; first delete them")
			out, err := m.A.Run("lvremove", "-f", layers[2].Volume[:7]+model.RecordLV(cluster.UUID(1)))
			require.NoError(t, err, out)
			m.Rejects(api.KindVolumeFlatten, api.FlattenArgs{Volume: layers[1].Volume}, "is a backing image of "+layers[0].Volume)
			if live {
				m.SetPower(true)
			}
			former := flatten(m, layers[0].Volume).FormerBacking
			require.Equal(t, []string{layers[1].Volume, layers[2].Volume}, former)
			for _, name := range former {
				m.Completes(api.KindVolumeDelete, api.DeleteArgs{Volume: name})
			}
			m.VerifyClean()
			if kind == storage.LUKS {
				assert.NotContains(t, string(m.Content(layers[0].Volume)), string(m.Want[5<<16:][:64]), "clear text")
			}
		})
	}
}

func TestFlattenUnattachedVolume(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), true)
	m.RemoveDefinition(m.A)
	m.RemoveDefinition(m.B)
	m.Completes(api.KindVolumeFlatten, rig.FlattenArgs)
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
	verifyFlat(m)
}

func TestFlattenOverFile(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), true)
	overlay := func(file string) {
		rig.QEMUTool(t, "qemu-img", "rebase", "-u", "-F", "raw", "-b", file, m.Data("vg_san/top"))
		m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})
	}
	overlay("/etc/passwd")
	m.Rejects(api.KindVolumeFlatten, rig.FlattenArgs, "only root may")
	file := t.TempDir() + "/base.raw"
	require.NoError(t, os.WriteFile(file, rig.Pattern(), 0o600))
	overlay(file)
	assert.Equal(t, []string{file}, flatten(m, "vg_san/top").FormerBacking)
}

func TestFlattenRefusals(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), true)
	top := api.Image{Path: "/dev/vg_san/top", Format: "qcow2"}
	m.AddVolume("vg_san", "other", rig.Size)
	m.DeclareChain(top, api.Image{Path: "/dev/vg_san/other", Format: "raw"})
	m.Rejects(api.KindVolumeFlatten, rig.FlattenArgs, `but a guest's definition declares ["vg_san/other"]`)
	m.RedefineVM1(cluster.Disk{Path: "top", Format: "qcow2"})

	saved := m.B.SavedDir() + "/vm1.save"
	m.PutFile(m.B, strings.TrimPrefix(saved, m.B.Dir), "")
	m.Rejects(api.KindVolumeFlatten, rig.FlattenArgs, "managed-save image")
	require.NoError(t, os.Remove(saved))

	m.AsQEMU(m.LayerFiles("vm1"), "qemu-img", "snapshot", "-c", "internal")
	m.Rejects(api.KindVolumeFlatten, rig.FlattenArgs, "internal snapshots")
	m.AsQEMU(m.LayerFiles("vm1"), "qemu-img", "snapshot", "-d", "internal")

	v, err := m.A.Engine().Lookup(ctx, "vg_san/top")
	require.NoError(t, err)
	m.AddVolume("vg_san", "filler", v.VGFree)
	m.Rejects(api.KindVolumeFlatten, rig.FlattenArgs, "not enough free space")
}

func TestFlattenInterrupted(t *testing.T) {
	suite.Ordinary(t)
	for reason, interrupt := range map[string]func(*rig.DiskModel, *rig.Work){
		"it was cancelled": func(_ *rig.DiskModel, w *rig.Work) { w.Cancel("by the operator") },
		"stopped running":  func(m *rig.DiskModel, _ *rig.Work) { m.SetPower(false) },
	} {
		t.Run(reason, func(t *testing.T) {
			m := rig.LinkedClone(rig.New(t), true)
			m.SetPower(true)
			w := m.MustAsk(m.A, api.KindVolumeFlatten, rig.FlattenArgs)
			_, s := w.Once()
			require.Equal(t, command.Running, s.State)
			interrupt(m, w)
			assert.Regexp(t, reason+".*are intact", w.End().Reason)
			m.Verify()
			m.Rejects(api.KindVolumeTemplate, rig.UndoArgs, "is a backing image of vg_san/top")
			flatten(m, "vg_san/top")
		})
	}
}

// QEMU removes the backing image from the header before it writes the tables of what it has pulled.
func TestFlattenWhoseGuestCrashesAtTheEnd(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), true)
	m.SetPower(true)
	w := m.MustAsk(m.A, api.KindVolumeFlatten, rig.FlattenArgs)
	_, s := w.Once()
	require.Equal(t, command.Running, s.State)
	rig.QEMUTool(t, "qemu-img", "rebase", "-u", "-b", "", m.Data("vg_san/top"))
	m.SetPower(false)
	v := w.End()
	require.NotEqual(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "are intact")
	m.Verify()
	m.Rejects(api.KindVolumeTemplate, rig.UndoArgs, "is a backing image of vg_san/top")
	flatten(m, "vg_san/top")
}

// Without the tag, the former backing volume may have been deleted or reused.
func TestFlattenDoesNotRelinkAReleasedImage(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), true)
	m.SetPower(true)
	w := m.MustAsk(m.A, api.KindVolumeFlatten, rig.FlattenArgs)
	w.Once()
	require.NoError(t, m.CompletePull(m.A, "vm1", "vda"))
	m.SetPower(false)
	m.ChangeLV("--deltag", model.TagBacking+m.LookUp("vg_san/vm1").ID.LV, "vg_san/top")
	v := w.End()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	verifyFlat(m)
}

// virsh leaves the tag and the definitions on other hosts behind.
func TestFlattenAfterVirshBlockPull(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), false)
	m.SetPower(true)
	require.NoError(t, m.BlockPull(m.A, "vm1", "vda"))
	assert.Equal(t, []string{"vg_san/vm1"}, flatten(m, "vg_san/top").FormerBacking)
	cluster.AwaitSettled(t, m.A)
	m.Completes(api.KindVolumeTemplate, rig.UndoArgs)
}

// A host has missed the command, and the former backing volume has other content by now.
func TestFlattenIgnoresOutdatedChain(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), true)
	require.NoError(t, os.WriteFile(m.Data("vg_san/vm1"), make([]byte, rig.Size), 0o600))
	m.Want = m.Read("vm1")
	outdated := m.FileOnA("etc/libvirt/qemu/vm1.xml")
	flatten(m, "vg_san/top")
	require.NoError(t, os.WriteFile(m.Data("vg_san/vm1"), rig.Pattern(), 0o600))
	_, err := m.A.Virt.Define(ctx, []byte(outdated))
	require.NoError(t, err)
	flatten(m, "vg_san/top")
}

func TestFlattenChainThatOnlyDefinitionsName(t *testing.T) {
	suite.Ordinary(t)
	m := rig.LinkedClone(rig.New(t), true)
	rig.QEMUTool(t, "qemu-img", "rebase", "-u", "-b", "", m.Data("vg_san/top"))
	m.ChangeLV("--deltag", model.TagBacking+m.LookUp("vg_san/vm1").ID.LV, "vg_san/top")
	flatten(m, "vg_san/top")
}

func TestFlattenSurvivesCrash(t *testing.T) {
	suite.Sweep(t)
	stoppedAndRunning(t, "guest", func(t *testing.T, live bool) {
		var m *rig.DiskModel
		rig.EachCrash(t, func(r *rig.Rig) {
			if m = rig.LinkedClone(r, true); live {
				m.SetPower(true)
			}
		}, func(*testing.T, *rig.Rig) {
			if v := flattening(m, "vg_san/top").End(); v.Outcome != command.Done {
				m.Compare("vm1", m.Want)
				flatten(m, "vg_san/top")
			}
			verifyFlat(m)
		})
	})
}

func TestFlattenRegisteredGuest(t *testing.T) {
	suite.Ordinary(t)
	stoppedAndRunning(t, "guest", func(t *testing.T, live bool) {
		m := rig.LinkedClone(rig.New(t), true)
		m.RemoveDefinition(m.B)
		m.SucceedsOn(m.A, api.KindGuestRegister, rig.VM1Args)
		if live {
			m.SetPower(true)
		}
		v := flattening(m, "vg_san/top").End()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.NotContains(t, m.Registration(m.B).Definition.XML, "/dev/vg_san/vm1")
		m.Sync()
		verifyFlat(m)
		m.Completes(api.KindVolumeTemplate, rig.UndoArgs)
	})
}

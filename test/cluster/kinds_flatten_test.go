package cluster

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
	"virtlvm/test/cluster/suite"
)

// flattening plans a command whose block pull makes progress.
func (m *diskModel) flattening(volume string) *work {
	w := m.mustAsk(m.a, api.KindVolumeFlatten, api.FlattenArgs{Volume: volume})
	w.tick = func(command.Status) { _ = m.completePull(m.a, "vm1", "vda") } // fails without a job
	return w
}

func (m *diskModel) flatten(volume string) (result api.FlattenResult) {
	m.t.Helper()
	w := m.flattening(volume)
	v := w.end()
	require.Equal(m.t, command.Done, v.Outcome, v.Reason)
	require.NoError(m.t, json.Unmarshal(w.result, &result))
	m.verifyFlat()
	return result
}

func (m *diskModel) verifyFlat() {
	m.t.Helper()
	m.verify()
	layers := m.layerFiles("vm1")
	require.Len(m.t, layers, 1)
	assert.NotRegexp(m.t, `virtlvm\.(backing|layer)`, m.tags(layers[0].Volume))
}

func TestFlattenLinkedClone(t *testing.T) {
	suite.Ordinary(t)
	for _, thin := range []bool{false, true} {
		stoppedAndRunning(t, fmt.Sprint("thin=", thin), func(t *testing.T, live bool) {
			m := linkedClone(newRig(t), thin)
			m.changeLV("--addtag", "owner=db", "vg_san/top")
			if live {
				m.power(true)
			}
			assert.Equal(t, []string{"vg_san/vm1"}, m.flatten("vg_san/top").FormerBacking)
			assert.Contains(t, m.tags("vg_san/top"), "owner=db")
			assert.Equal(t, thin, strings.Contains(fmt.Sprint(m.tags("vg_san/top")), model.TagThin))
			assert.Equal(t, "off", m.state(m.a, "vg_san/vm1"))
			assert.True(t, bytes.Equal(pattern(), m.content("vg_san/vm1")))

			m.completes(api.KindVolumeTemplate, undoArgs)
			m.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: "vg_san/vm1"})
			assert.Empty(t, m.flatten("vg_san/top").FormerBacking)
			if live {
				m.power(false)
			}
			require.NoError(t, m.b.Virt.Start(ctx, "vm1"))
		})
	}
}

// The record of the snapshots is lost, so their layers keep tags that nothing else removes.
func TestFlattenLeftoverLayers(t *testing.T) {
	suite.Ordinary(t)
	for _, kind := range []string{"raw", "thin", storage.LUKS} {
		stoppedAndRunning(t, kind, func(t *testing.T, live bool) {
			m := twoSnapshots(newRig(t), kind)
			layers := m.layerFiles("vm1")
			m.rejects(api.KindVolumeFlatten, api.FlattenArgs{Volume: layers[0].Volume}, "belongs to the snapshots of guest vm1; delete them")
			out, err := m.a.Run("lvremove", "-f", layers[2].Volume[:7]+model.RecordLV(UUID(1)))
			require.NoError(t, err, out)
			m.rejects(api.KindVolumeFlatten, api.FlattenArgs{Volume: layers[1].Volume}, "is a backing image of "+layers[0].Volume)
			if live {
				m.power(true)
			}
			former := m.flatten(layers[0].Volume).FormerBacking
			require.Equal(t, []string{layers[1].Volume, layers[2].Volume}, former)
			for _, name := range former {
				m.completes(api.KindVolumeDelete, api.DeleteArgs{Volume: name})
			}
			m.verifyClean()
			if kind == storage.LUKS {
				assert.NotContains(t, string(m.content(layers[0].Volume)), string(m.want[5<<16:][:64]), "clear text")
			}
		})
	}
}

func TestFlattenUnattachedVolume(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), true)
	m.undefine(m.a)
	m.undefine(m.b)
	m.completes(api.KindVolumeFlatten, flattenArgs)
	m.redefineVM1(Disk{Path: "top", Format: "qcow2"})
	m.verifyFlat()
}

func TestFlattenOverFile(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), true)
	overlay := func(file string) {
		qemuTool(t, "qemu-img", "rebase", "-u", "-F", "raw", "-b", file, m.data("vg_san/top"))
		m.redefineVM1(Disk{Path: "top", Format: "qcow2"})
	}
	overlay("/etc/passwd")
	m.rejects(api.KindVolumeFlatten, flattenArgs, "only root may")
	file := t.TempDir() + "/base.raw"
	require.NoError(t, os.WriteFile(file, pattern(), 0o600))
	overlay(file)
	assert.Equal(t, []string{file}, m.flatten("vg_san/top").FormerBacking)
}

func TestFlattenRefusals(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), true)
	top := api.Image{Path: "/dev/vg_san/top", Format: "qcow2"}
	m.volume("vg_san", "other", rigSize)
	m.declareChain(top, api.Image{Path: "/dev/vg_san/other", Format: "raw"})
	m.rejects(api.KindVolumeFlatten, flattenArgs, `but a guest's definition declares ["vg_san/other"]`)
	m.redefineVM1(Disk{Path: "top", Format: "qcow2"})

	saved := m.b.savedDir() + "/vm1.save"
	m.putFile(m.b, strings.TrimPrefix(saved, m.b.dir), "")
	m.rejects(api.KindVolumeFlatten, flattenArgs, "managed-save image")
	require.NoError(t, os.Remove(saved))

	m.asQEMU(m.layerFiles("vm1"), "qemu-img", "snapshot", "-c", "internal")
	m.rejects(api.KindVolumeFlatten, flattenArgs, "internal snapshots")
	m.asQEMU(m.layerFiles("vm1"), "qemu-img", "snapshot", "-d", "internal")

	v, err := m.a.Engine().Lookup(ctx, "vg_san/top")
	require.NoError(t, err)
	m.volume("vg_san", "filler", v.VGFree)
	m.rejects(api.KindVolumeFlatten, flattenArgs, "not enough free space")
}

func TestFlattenInterrupted(t *testing.T) {
	suite.Ordinary(t)
	for reason, interrupt := range map[string]func(*diskModel, *work){
		"it was cancelled": func(_ *diskModel, w *work) { w.cancel("by the operator") },
		"stopped running":  func(m *diskModel, _ *work) { m.power(false) },
	} {
		t.Run(reason, func(t *testing.T) {
			m := linkedClone(newRig(t), true)
			m.power(true)
			w := m.mustAsk(m.a, api.KindVolumeFlatten, flattenArgs)
			_, s := w.once()
			require.Equal(t, command.Running, s.Where)
			interrupt(m, w)
			assert.Regexp(t, reason+".*are intact", w.end().Reason)
			m.verify()
			m.rejects(api.KindVolumeTemplate, undoArgs, "is a backing image of vg_san/top")
			m.flatten("vg_san/top")
		})
	}
}

// QEMU removes the backing image from the header before it writes the tables of what it has pulled.
func TestFlattenWhoseGuestCrashesAtTheEnd(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), true)
	m.power(true)
	w := m.mustAsk(m.a, api.KindVolumeFlatten, flattenArgs)
	_, s := w.once()
	require.Equal(t, command.Running, s.Where)
	qemuTool(t, "qemu-img", "rebase", "-u", "-b", "", m.data("vg_san/top"))
	m.power(false)
	v := w.end()
	require.NotEqual(t, command.Done, v.Outcome, v.Reason)
	assert.Contains(t, v.Reason, "are intact")
	m.verify()
	m.rejects(api.KindVolumeTemplate, undoArgs, "is a backing image of vg_san/top")
	m.flatten("vg_san/top")
}

// Without the tag, the former backing volume may have been deleted or reused.
func TestFlattenDoesNotRelinkAReleasedImage(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), true)
	m.power(true)
	w := m.mustAsk(m.a, api.KindVolumeFlatten, flattenArgs)
	w.once()
	require.NoError(t, m.completePull(m.a, "vm1", "vda"))
	m.power(false)
	m.changeLV("--deltag", model.TagBacking+m.lookUp("vg_san/vm1").ID.LV, "vg_san/top")
	v := w.end()
	require.Equal(t, command.Done, v.Outcome, v.Reason)
	m.verifyFlat()
}

// virsh leaves the tag and the definitions on other hosts behind.
func TestFlattenAfterVirshBlockPull(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), false)
	m.power(true)
	require.NoError(t, m.blockPull(m.a, "vm1", "vda"))
	assert.Equal(t, []string{"vg_san/vm1"}, m.flatten("vg_san/top").FormerBacking)
	settled(t, m.a)
	m.completes(api.KindVolumeTemplate, undoArgs)
}

// A host has missed the command, and the former backing volume has other content by now.
func TestFlattenIgnoresOutdatedChain(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), true)
	require.NoError(t, os.WriteFile(m.data("vg_san/vm1"), make([]byte, rigSize), 0o600))
	m.want = m.read("vm1")
	outdated := m.fileOnA("etc/libvirt/qemu/vm1.xml")
	m.flatten("vg_san/top")
	require.NoError(t, os.WriteFile(m.data("vg_san/vm1"), pattern(), 0o600))
	_, err := m.a.Virt.Define(ctx, []byte(outdated))
	require.NoError(t, err)
	m.flatten("vg_san/top")
}

func TestFlattenChainThatOnlyDefinitionsName(t *testing.T) {
	suite.Ordinary(t)
	m := linkedClone(newRig(t), true)
	qemuTool(t, "qemu-img", "rebase", "-u", "-b", "", m.data("vg_san/top"))
	m.changeLV("--deltag", model.TagBacking+m.lookUp("vg_san/vm1").ID.LV, "vg_san/top")
	m.flatten("vg_san/top")
}

func TestFlattenSurvivesCrash(t *testing.T) {
	suite.Sweep(t)
	stoppedAndRunning(t, "guest", func(t *testing.T, live bool) {
		var m *diskModel
		eachCrash(t, func(r *rig) {
			if m = linkedClone(r, true); live {
				m.power(true)
			}
		}, func(*testing.T, *rig) {
			if v := m.flattening("vg_san/top").end(); v.Outcome != command.Done {
				m.compare("vm1", m.want)
				m.flatten("vg_san/top")
			}
			m.verifyFlat()
		})
	})
}

func TestFlattenRegisteredGuest(t *testing.T) {
	suite.Ordinary(t)
	stoppedAndRunning(t, "guest", func(t *testing.T, live bool) {
		m := linkedClone(newRig(t), true)
		m.undefine(m.b)
		m.succeedsOn(m.a, api.KindGuestRegister, vm1Args)
		if live {
			m.power(true)
		}
		v := m.flattening("vg_san/top").end()
		require.Equal(t, command.Done, v.Outcome, v.Reason)
		assert.NotContains(t, m.registration(m.b).Definition.XML, "/dev/vg_san/vm1")
		m.sync()
		m.verifyFlat()
		m.completes(api.KindVolumeTemplate, undoArgs)
	})
}

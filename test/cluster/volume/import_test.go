package volume

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// importAsRoot returns the reason of the refusal or of the verdict.
func importAsRoot(r *rig.Rig, a api.ImportArgs) string {
	doc, err := json.Marshal(a)
	require.NoError(r.T, err)
	_, stored, err := command.Prepare(command.WithRoot(ctx, true), r.Kind(r.A, api.KindVolumeImport), doc)
	if err != nil {
		return err.Error()
	}
	c := command.Command{
		Key: "kvm-a-" + filepath.Base(a.Volume), Kind: api.KindVolumeImport, Args: doc, Plan: stored, State: model.StateBackend,
	}
	return (&rig.Work{Rig: r, Host: r.A, Kind: c.Kind, Command: c}).End().Reason
}

func TestVolumeImportImages(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	dir := t.TempDir() + "/"
	require.NoError(t, os.WriteFile(dir+"a.raw", rig.Pattern(), 0o600))
	for _, line := range []string{
		"convert -O qcow2 -o cluster_size=128k @a.raw @a.qcow2", "convert -O vhdx @a.raw @a.vhdx",
		"convert -O vmdk -o subformat=monolithicFlat @a.raw @a.vmdk", "create -f vmdk -F vmdk -b a.vmdk @top.vmdk",
		"convert -O qcow2 -o data_file=@data @a.raw @data.qcow2", "create -f qcow2 -F qcow2 -b a.qcow2 @top.qcow2",
		"create -f qcow2 -u -F raw -b /dev/vg_san/vm1 @clone.qcow2 8M", "create -f qcow2 -u -F qcow2 -b ./loop.qcow2 @loop.qcow2 8M",
		"create -f qcow2 -u -F raw -b null-co:// @protocol.qcow2 8M", "create -f qcow2 @huge.qcow2 500T",
		"convert -O qcow2 @a.raw @snap.qcow2", "snapshot -c one @snap.qcow2", "convert -O qcow2 @a.raw @cut.qcow2",
	} {
		rig.QEMUTool(t, strings.Fields("qemu-img "+strings.ReplaceAll(line, "@", dir))...)
	}
	require.NoError(t, os.Truncate(dir+"cut.qcow2", rig.Size))

	for name, format := range map[string]string{
		"a.qcow2": "qcow2", "a.vhdx": "raw", "top.vmdk": "raw", "data.qcow2": "qcow2", "top.qcow2": "qcow2", "clone.qcow2": "qcow2",
		"snap.qcow2": "qcow2",
	} {
		volume := "vg_two/" + strings.ReplaceAll(name, ".", "")
		require.Contains(t, importAsRoot(r, api.ImportArgs{Source: dir + name, Volume: volume, AllowExternal: true}),
			"verified; the volume's format is "+format)
		rig.QEMUTool(t, "qemu-img", "compare", "-F", format, dir+"a.raw", r.Data(volume))
		assert.NotContains(t, string(rig.QEMUTool(t, "qemu-img", "info", r.Data(volume))), " file: ", "the volume is self-contained")
	}
	assert.Contains(t, r.Tags("vg_two/aqcow2"), "virtlvm.format=qcow2")
	assert.Contains(t, string(rig.QEMUTool(t, "qemu-img", "info", r.Data("vg_two/aqcow2"))), "cluster_size: 131072")
	assert.Contains(t, string(rig.QEMUTool(t, "qemu-img", "snapshot", "-l", r.Data("vg_two/snapqcow2"))), "one")

	for want, a := range map[string]api.ImportArgs{
		`names the backing file "a.qcow2"`: {Source: dir + "top.qcow2"},
		`names the backing file "a.vmdk"`:  {Source: dir + "top.vmdk"},
		"names the data file":              {Source: dir + "data.qcow2"},
		"names the extent":                 {Source: dir + "a.vmdk"},
		"contains a loop":                  {Source: dir + "loop.qcow2", AllowExternal: true},
		"is not a local file":              {Source: dir + "protocol.qcow2", AllowExternal: true},
		"has internal snapshots":           {Source: dir + "snap.qcow2", ToFormat: "raw"},
		"is a qcow2 image, not raw":        {Source: dir + "a.qcow2", Format: "raw"},
		"not enough free space":            {Source: dir + "huge.qcow2"},
		"is truncated":                     {Source: dir + "cut.qcow2"},
		"is the managed volume":            {Source: "/dev/vg_san/vm1"},
		"not a regular file":               {Source: dir},
		"no such file":                     {Source: dir + "missing"},
	} {
		a.Volume = "vg_two/refused"
		assert.Contains(t, importAsRoot(r, a), want)
		assert.False(t, r.Exists(a.Volume), want)
	}
	for want, a := range map[string]api.ImportArgs{
		"only root may use /nonexistent": {Source: "/nonexistent", Volume: "vg_two/x"},
		"only root may specify":          {Source: dir + "top.qcow2", Volume: "vg_two/x", AllowExternal: true},
		"already exists":                 {Source: dir + "a.raw", Volume: "vg_san/vm1"},
	} {
		_, err := r.Ask(r.A, api.KindVolumeImport, a)
		assert.ErrorContains(t, err, want)
	}
	r.Released(r.A)
}

func TestVolumeImportInterrupted(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	var a api.ImportArgs
	rig.WithImageFile(&a)(r)
	interrupt := func(at int, want string, do func(id string) error) {
		r.Jobs["kvm-a"].Gate = func(id string, step int) {
			if step == at {
				assert.NoError(t, do(id))
			}
		}
		v := r.MustAsk(r.A, api.KindVolumeImport, a).End()
		assert.Equal(t, command.NotDone, v.Outcome)
		assert.Contains(t, v.Reason, want)
		assert.False(t, r.Exists(a.Volume))
	}
	for step := 1; step <= 5; step++ {
		interrupt(step, "terminated", func(id string) error { return r.Jobs["kvm-a"].Stop(ctx, id) })
	}
	interrupt(4, "mismatch", func(string) error { return os.WriteFile(r.Data(a.Volume), make([]byte, rig.Size), 0o600) })
	interrupt(5, "was modified", func(string) error { return os.Truncate(a.Source, 2*rig.Size) })
	r.Released(r.A)
}

func TestVolumeImportCrashes(t *testing.T) {
	suite.Sweep(t)
	var a api.ImportArgs
	rig.EachCrash(t, rig.WithImageFile(&a), func(t *testing.T, r *rig.Rig) {
		v := r.MustAsk(r.A, api.KindVolumeImport, a).End()
		require.Equal(t, v.Outcome == command.Done, r.Exists(a.Volume), v.Reason)
		if v.Outcome == command.Done {
			assert.True(t, bytes.Equal(rig.Pattern(), r.Content(a.Volume)))
		}
		r.Released(r.A)
	})
}

func TestVolumeExportFormat(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	file := t.TempDir() + "/vm1"
	v := r.MustAsk(r.A, api.KindVolumeExport, api.ExportArgs{Volume: "vg_san/vm1", File: file + ".qcow2"}).End()
	require.Equal(t, "exported vg_san/vm1 to "+file+".qcow2, verified", v.Reason)
	rig.QEMUTool(t, "qemu-img", "compare", "-F", "qcow2", r.Data("vg_san/vm1"), file+".qcow2")
	for path, want := range map[string]string{
		file + ".qcow2": "already exists", file + ".vmdk": "vmdk is not supported", "vg_two/x": "absolute path",
	} {
		_, err := r.Ask(r.A, api.KindVolumeExport, api.ExportArgs{Volume: "vg_san/vm1", File: path})
		assert.ErrorContains(t, err, want)
	}
}

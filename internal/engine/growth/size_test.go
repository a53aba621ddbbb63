package growth

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/san/lvm"
)

type countingLVM struct {
	env.LVM
	listings int
}

func (l *countingLVM) Devices() (map[string]lvm.Device, error) {
	l.listings++
	return l.LVM.Devices()
}

func TestSizeListsTheDevicesOnlyAfterAChange(t *testing.T) {
	sys, v := t.TempDir(), model.Volume{VG: "vg", LV: "lv", ID: model.VolumeID{VG: "a", LV: "b"}}
	device := func(kernel, uuid, name, sectors string) {
		require.NoError(t, os.MkdirAll(filepath.Join(sys, "block", kernel, "dm"), 0o755))
		for file, text := range map[string]string{"dm/uuid": uuid, "dm/name": name, "size": sectors} {
			require.NoError(t, os.WriteFile(filepath.Join(sys, "block", kernel, file), []byte(text+"\n"), 0o644))
		}
	}
	counted := &countingLVM{LVM: lvm.New(nil, sys)}
	x := &Extender{Env: &env.Env{}, LVM: counted}
	expect := func(sectors int64, listings int) {
		size, err := x.Size(v)
		require.NoError(t, err)
		assert.Equal(t, sectors*512, size)
		assert.Equal(t, listings, counted.listings)
	}
	device("dm-0", v.ID.DMUUID(), "vg-lv", "1")
	expect(1, 1)
	device("dm-0", v.ID.DMUUID(), "vg-lv", "2")
	expect(2, 1)
	device("dm-0", "LVM-other", "vg-other", "3")
	device("dm-1", v.ID.DMUUID(), "vg-lv", "4")
	expect(4, 2)
	device("dm-1", v.ID.DMUUID(), "vg-renamed", "4")
	_, err := x.Size(v)
	require.ErrorContains(t, err, "was renamed")
}

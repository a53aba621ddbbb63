package cluster

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// The kinds without a backend under the real framework: made, attached, larger, detached.
func TestVolumeLife(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.startVM1()
	m := r.manage()
	defer m.stop()
	for _, step := range []struct {
		kind string
		args any
		want string
	}{
		{api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/data", Size: rigSize}, "created vg_two/data (8.00 MiB), locked exclusively on kvm-a" + notZeroed},
		{api.KindGuestAttach, attachArgs, "guest vm1 now uses vg_two/data as disk vdb, both live and in its definition"},
		{api.KindVolumeResize, api.ResizeArgs{Volume: "vg_two/data", Size: rigSize, Add: true}, "resized vg_two/data to 16.00 MiB; guest vm1 sees the new size on disk vdb" + notZeroed},
		{api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vdb", Live: true, Config: true}, "guest vm1 no longer uses disk vdb (vg_two/data), both live and in its definition"},
	} {
		c := m.until(t, m.ask(t, step.kind, step.args).ID, model.StateCompleted)
		assert.Equal(t, step.want, c.Outcome)
	}
	require.Equal(t, "off", r.state(r.a, "vg_two/data"))
}

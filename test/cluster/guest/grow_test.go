package guest

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestRunningGuestGrows(t *testing.T) {
	suite.Ordinary(t)
	r := rig.NewHostingRig(t)
	resize := func(cpus int, mebibytes int64) string {
		return r.Do(r.A, api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", CPUs: cpus, Memory: mebibytes << 20})
	}
	expect := func(cpus int, mebibytes int64, modules int, pending ...string) {
		t.Helper()
		live, err := r.A.Virt.Migratable("vm1", false)
		require.NoError(t, err)
		settings, err := domainedit.Settings(live)
		require.NoError(t, err)
		assert.Equal(t, cpus, settings.CPUs)
		assert.Equal(t, mebibytes<<20, settings.Memory)
		assert.Equal(t, modules, strings.Count(string(live), `model="dimm"`))

		definition := r.DefinitionOf(r.A, "vm1")
		assert.NotContains(t, definition, "dimm")
		differences, err := domainedit.Differences(live, []byte(definition))
		require.NoError(t, err)
		assert.Equal(t, pending, differences)
	}
	require.Regexp(t, "^changed", r.Do(r.A, api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", MaxCPUs: 2, MaxMemory: 1 << 30}))
	r.StartOn(r.A)
	cluster.AwaitSettled(t, r.A)

	assert.Regexp(t, "^changed", resize(2, 176))
	assert.Regexp(t, "^nothing changed", resize(2, 176))
	expect(2, 176, 1)

	assert.Regexp(t, "^refused: .*kvm-a lacks the memory.*at most 304M, because no other host", resize(0, 432))
	r.SetMemory(r.B, 1000)
	assert.Regexp(t, "^refused: .*'virtlvm guest migrate vm1 --to-host kvm-b'", resize(0, 432))
	expect(2, 176, 1)

	assert.Regexp(t, "^changed", resize(1, 48))
	expect(2, 176, 1, "CPUs: 1 instead of 2", "memory: 48 MiB instead of 176 MiB")

	assert.Regexp(t, "^changed", resize(3, 320))
	expect(2, 304, 2, "CPUs: 3 instead of 2", "memory: 320 MiB instead of 304 MiB")
	assert.Regexp(t, "^guest vm1 was rebooted", r.Do(r.A, api.KindGuestReboot, api.StopArgs{Guest: "vm1"}))
	expect(3, 320, 0)
}

func TestRoomOfNewGuests(t *testing.T) {
	suite.Ordinary(t)
	for name, test := range map[string]struct {
		args api.GuestCreateArgs
		qemu uint64
		room api.GuestSize
	}{
		"small":    {api.GuestCreateArgs{Memory: 512 << 20}, 10_000_000, api.GuestSize{}},
		"large":    {api.GuestCreateArgs{Memory: 4 << 30}, 7_002_000, api.GuestSize{CPUs: 8}},
		"declined": {api.GuestCreateArgs{Memory: 4 << 30, MaxCPUs: 1, MaxMemory: 4 << 30}, 10_000_000, api.GuestSize{}},
		"asked":    {api.GuestCreateArgs{Memory: 48 << 20, MaxMemory: 1 << 30}, 4_002_000, api.GuestSize{Memory: 1 << 30}},
		"Windows":  {api.GuestCreateArgs{Memory: 8 << 30, OS: "windows"}, 10_000_000, api.GuestSize{}},
	} {
		t.Run(name, func(t *testing.T) {
			r := rig.New(t)
			r.Images = &rig.RealImages{Rig: r}
			r.AddTemplate()
			setPlatform(r, nil, func(h *platform.Host) { h.QEMU = test.qemu })
			args := test.args
			args.Name = "web"
			args.Image = "vg_san/base"
			args.Linked = true
			args.Networks = []string{"none"}
			r.Completes(api.KindGuestCreate, args)

			definition := r.DefinitionOf(r.A, "web")
			settings, err := domainedit.Settings([]byte(definition))
			require.NoError(t, err)
			assert.Equal(t, test.room, api.GuestSize{CPUs: settings.MaxCPUs, Memory: settings.MaxMemory})
			assert.Equal(t, test.room.Memory != 0, strings.Contains(definition, "<numa>"))
			assert.Equal(t, test.qemu > 5_001_000, strings.Contains(definition, `freePageReporting="on"`))
		})
	}
}

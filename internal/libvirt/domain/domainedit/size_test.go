package domainedit

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

const withoutRoom = `<domain><memory unit="MiB">256</memory><vcpu>1</vcpu><os><type machine="pc-q35-7.2">hvm</type></os>` +
	`<cpu><topology sockets="1" cores="1" threads="1"/></cpu><devices/></domain>`

// grownGuest has started with one CPU and 256 MiB.
const grownGuest = `<domain><maxMemory slots="2" unit="MiB">1024</maxMemory><memory unit="MiB">384</memory><vcpu current="2">4</vcpu>` +
	`<vcpus><vcpu id="0" enabled="yes" hotpluggable="no"/><vcpu id="1" enabled="yes" hotpluggable="yes"/></vcpus>` +
	`<os><type machine="pc-q35-7.2">hvm</type></os>` +
	`<cpu><topology sockets="4" cores="1" threads="1"/><numa><cell id="0" cpus="0-3" memory="256" unit="MiB"/></numa></cpu><devices>` +
	`<memory model="dimm"><target><size unit="MiB">128</size><node>0</node></target><address type="dimm" slot="0"/></memory>` +
	`</devices></domain>`

// afterEdits also checks that each edit can be repeated.
func afterEdits(t *testing.T, definition string, edits ...Edit) string {
	t.Helper()
	for _, edit := range edits {
		once, err := edit.Apply([]byte(definition))
		require.NoError(t, err)
		twice, err := edit.Apply(once)
		require.NoError(t, err)
		require.Equal(t, string(once), string(twice))
		definition = string(once)
	}
	return definition
}

func TestRoomInADefinition(t *testing.T) {
	room := Edit{MaxCPUs: 4, MaxMemory: 1 << 30}
	windows := strings.Replace(withoutRoom, "<devices/>", `<clock offset="localtime"/>`, 1)
	for name, test := range map[string]struct {
		definition string
		edits      []Edit
		has        []string
		lacks      []string
	}{
		"new room": {withoutRoom, []Edit{room}, []string{
			`<vcpu current="1">4<`, `sockets="4" cores="1"`, `<cell id="0" cpus="0-3" memory="262144"`, `slots="32" unit="KiB">1048576<`,
		}, []string{"maxphysaddr"}},
		"Windows limits the sockets": {windows, []Edit{room}, []string{`sockets="1" cores="4"`}, nil},
		"QEMU needs more than the memory at boot": {
			withoutRoom, []Edit{room, {Memory: 1 << 30}}, []string{`>1049600</maxMemory>`}, nil,
		},
		"used room returns": {
			withoutRoom,
			[]Edit{room, {CPUs: 4, Memory: 1 << 30}, {CPUs: 2, Memory: 512 << 20}},
			[]string{`<vcpu current="2">4<`, `>1048576</maxMemory>`},
			nil,
		},
		"used room for CPUs alone returns": {
			withoutRoom, []Edit{{MaxCPUs: 4}, {CPUs: 4}, {CPUs: 2}}, []string{`<vcpu current="2">4<`, `sockets="4"`}, []string{"<vcpus>"},
		},
		"a guest that has outgrown it keeps its sockets": {
			withoutRoom,
			[]Edit{{MaxCPUs: 2}, {CPUs: 2}, {CPUs: 4}},
			[]string{`sockets="4" cores="1"`, `id="3" enabled="yes" hotpluggable="yes"`},
			nil,
		},
		"outgrown room": {withoutRoom, []Edit{room, {CPUs: 6, Memory: 2 << 30}}, []string{`<vcpu>6<`, `cpus="0-5"`, `>2098176</maxMemory>`}, nil},
		"removed room":  {withoutRoom, []Edit{room, {MaxCPUs: 1, MaxMemory: 256 << 20}}, []string{`<vcpu>1<`}, []string{"maxMemory", "numa"}},
		"no room unasked": {
			withoutRoom, []Edit{{CPUs: 4, Memory: 1 << 30}, {CPUs: 2, Memory: 512 << 20}}, []string{`<vcpu>2<`}, []string{"maxMemory", "numa"},
		},
		"slots need addresses": {withoutRoom, []Edit{{MaxMemory: 950 << 30}}, []string{`bits="42"`}, nil},
		"what was plugged is folded": {
			grownGuest, []Edit{{CPUs: 3, Memory: 512 << 20}}, []string{`memory="524288"`, `<vcpu current="3">4<`}, []string{"dimm", "<vcpus>"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			definition := afterEdits(t, test.definition, test.edits...)
			for _, part := range test.has {
				assert.Contains(t, definition, part)
			}
			for _, part := range test.lacks {
				assert.NotContains(t, definition, part)
			}
		})
	}
}

func TestImpossibleSizesAreRefused(t *testing.T) {
	persistent := strings.Replace(grownGuest, `model="dimm"`, `model="nvdimm"`, 1)
	for want, edit := range map[string]Edit{
		"at least 2": {MaxCPUs: 1}, "at least 384M": {MaxMemory: 256 << 20}, "other than an ordinary DIMM": {Memory: 512 << 20},
	} {
		_, err := edit.Apply([]byte(persistent))
		assert.ErrorContains(t, err, want)
	}
}

func TestOnlyAGuestWithRoomGetsNewRoom(t *testing.T) {
	usual := api.GuestSize{CPUs: 32, Memory: 64 << 30}
	for definition, want := range map[string]api.GuestSize{withoutRoom: {}, grownGuest: usual} {
		edit := Edit{CPUs: 8, Memory: 8 << 30}
		require.NoError(t, edit.RenewRoom([]byte(definition), usual))
		assert.Equal(t, want, api.GuestSize{CPUs: edit.MaxCPUs, Memory: edit.MaxMemory})
	}
}

func TestPendingSizes(t *testing.T) {
	definition := afterEdits(t, withoutRoom, Edit{MaxCPUs: 4, MaxMemory: 1 << 30}, Edit{CPUs: 2, Memory: 384 << 20})
	for _, test := range []struct {
		edit Edit
		want []string
	}{
		{Edit{}, nil},
		{Edit{CPUs: 1, Memory: 256 << 20}, []string{"CPUs: 1 instead of 2", "memory: 256 MiB instead of 384 MiB"}},
		{Edit{MaxCPUs: 8, MaxMemory: 2 << 30}, []string{"maximum CPUs: 8 instead of 4", "maximum memory: 2048 MiB instead of 1024 MiB"}},
	} {
		pending, err := Differences([]byte("<domstatus>"+grownGuest+"</domstatus>"), []byte(afterEdits(t, definition, test.edit)))
		require.NoError(t, err)
		assert.Equal(t, test.want, pending)
	}
}

func TestGrowthOf(t *testing.T) {
	now := api.GuestSize{CPUs: 2, Memory: 384 << 20}
	large := strings.NewReplacer(">1024<", ">131072<", ">384<", ">65664<").Replace(grownGuest) // it has started with 64 GiB
	for name, test := range map[string]struct {
		live       string
		wanted, to api.GuestSize
		obstacle   string
	}{
		"it fits":     {grownGuest, api.GuestSize{CPUs: 4, Memory: 1 << 30}, api.GuestSize{CPUs: 4, Memory: 1 << 30}, ""},
		"less":        {grownGuest, api.GuestSize{CPUs: 1, Memory: 128 << 20}, now, ""},
		"beyond room": {grownGuest, api.GuestSize{CPUs: 8, Memory: 2 << 30}, api.GuestSize{CPUs: 4, Memory: 1 << 30}, "--max-memory"},
		"remainder":   {grownGuest, api.GuestSize{Memory: 600 << 20}, api.GuestSize{CPUs: 2, Memory: 512 << 20}, "multiples of 128"},
		"no slot":     {strings.Replace(grownGuest, `slots="2"`, `slots="1"`, 1), api.GuestSize{Memory: 1 << 30}, now, "no free memory slot"},
		"two cells":   {strings.Replace(grownGuest, "</numa>", `<cell id="1"/></numa>`, 1), api.GuestSize{Memory: 1 << 30}, now, "NUMA"},
		"large blocks": {
			large, api.GuestSize{Memory: 66688 << 20}, api.GuestSize{CPUs: 2, Memory: 65664 << 20}, "multiples of 2.00 GiB",
		},
	} {
		growth, err := GrowthOf([]byte(test.live), test.wanted)
		require.NoError(t, err, name)
		assert.Equal(t, test.to, growth.To, name)
		assert.Equal(t, growth.To.Memory > growth.From.Memory, strings.Contains(growth.Module, "slot='1'"), name)
		assert.Equal(t, test.obstacle == "", len(growth.Obstacles) == 0, name)
		assert.Contains(t, strings.Join(growth.Obstacles, "\n"), test.obstacle, name)
	}
}

func TestWhatAGuestHasNotTaken(t *testing.T) {
	plugged, err := Plugged([]byte(withoutRoom))
	require.NoError(t, err)
	assert.Zero(t, plugged)

	plugged, err = Plugged([]byte(grownGuest))
	require.NoError(t, err)
	assert.Empty(t, Offline(plugged, api.GuestSize{CPUs: 2}))
	assert.Equal(t, []string{"CPUs online in the guest: 2 instead of 1", "memory online in the guest: 384 MiB instead of 256 MiB"},
		Offline(plugged, api.GuestSize{CPUs: 1, Memory: 256 << 20}))
}

func TestOnlyPluggedMemoryCounts(t *testing.T) {
	virtio := strings.NewReplacer(`model="dimm"`, `model="virtio-mem"`, "<node>", `<requested unit="MiB">32</requested><node>`)
	for live, want := range map[string]int64{grownGuest: 384 << 20, virtio.Replace(grownGuest): 288 << 20} {
		outline, err := domain.ReadOutline([]byte(live))
		require.NoError(t, err)
		assert.Equal(t, want, outline.Memory)
	}
}

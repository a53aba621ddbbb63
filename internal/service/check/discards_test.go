package check

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/service/discards"
)

func TestDiscardsHaveARemedyForEachPlace(t *testing.T) {
	vda := []string{"vda"}
	for fix, g := range map[string]discards.Guest{
		"run 'virtlvm guest reboot db'":           {Running: vda},
		"run 'virtlvm guest set db --tune-disks'": {Defined: vda},
		"--tune-disks', and then 'virtlvm guest":  {Running: vda, Defined: vda},
		"virsh snapshot-edit db before":           {Snapshots: []string{"before"}},
	} {
		g.Name = "db"
		g.QEMUs = platform.HostQEMUs{{Host: "kvm-a", Release: 11_002_000}, {Host: "kvm-b", Release: 10_000_013}}
		f := good()
		f.Discards.Value.Guests = []discards.Guest{g}
		result := checkDiscards(f)
		assert.Equal(t, api.CheckWarn, result.State)
		assert.Regexp(t, "^guest db: .* QEMU 10.0.13 on kvm-b can corrupt data$", result.Detail)
		assert.Contains(t, result.Fix, fix)
		require.Len(t, alarmsOf(f, true), 1)
	}
}

func TestUnreadableDiscardsWarnWithoutAnAlarm(t *testing.T) {
	f := good()
	f.Discards = Got[discards.Report]{Err: errors.New("unreadable")}
	assert.Equal(t, api.CheckWarn, checkDiscards(f).State)
	assert.Empty(t, alarmsOf(f, true))
}

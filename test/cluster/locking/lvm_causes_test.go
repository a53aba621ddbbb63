package locking

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

func TestLVMFlagsAndSettings(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct{ flag, list, refusal string }{
		"activation skip": {flag: "-ky"},
		"read-only":       {flag: "-pr", refusal: "vg_san/vm1 is not writable on kvm-a: its LVM permission is read-only"},
		"volume_list":     {flag: "-kn", list: `["root"]`, refusal: `activation/volume_list = ["root"] in lvm.conf excludes it`},
	} {
		t.Run(name, func(t *testing.T) {
			c := cluster.New(t, "kvm-a")
			a := c.Hosts["kvm-a"]
			cluster.AddVolumes(t, c, "vm1")
			cluster.Define(t, a, "vm1", 1, cluster.Disk{Path: "vm1"})
			_, err := a.RunContext(ctx, "lvchange", tt.flag, "vg_san/vm1")
			require.NoError(t, err)
			require.NoError(t, a.LVM.Set("volume_list", tt.list))

			err = a.Virt.Start(ctx, "vm1")
			if tt.refusal == "" {
				require.NoError(t, err)
				cluster.AwaitMode(t, a, "ex")
				return
			}
			assert.ErrorContains(t, err, tt.refusal)
			cluster.AwaitMode(t, a, "un")
		})
	}
}

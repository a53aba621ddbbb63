package leaselost

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestStopWithLVMPrograms(t *testing.T) {
	for _, tc := range []struct {
		cmdline               string
		undead, killed, fails bool
	}{
		{cmdline: "/sbin/lvchange --refresh vg_san/vm1", killed: true},
		{cmdline: "lvm lvextend -L+1G /dev/vg_san/vm1", killed: true},
		{cmdline: "vgchange -ay vg_san", undead: true, killed: true, fails: true},
		{cmdline: "vgchange --refresh --config devices/scan_lvs=0", fails: true},
		{cmdline: "pvmove /dev/sdb", fails: true},
		{cmdline: "lvchange -aey vg_san-two/vm3"},
		{cmdline: "lvchange -an vg_san/vm1"},
		{cmdline: "lvs vg_san"},
	} {
		t.Run(tc.cmdline, func(t *testing.T) {
			h := busy(t)
			h.process(200, "/sbin/lvm", tc.cmdline)
			h.undead[200] = tc.undead
			if err := h.stop("vg_san"); tc.fails {
				assert.ErrorContains(t, err, "could reconnect a volume")
			} else {
				assert.NoError(t, err)
			}
			assert.Equal(t, tc.killed, slices.Contains(h.killed, 200))
			assert.Contains(t, h.killed, 101)
		})
	}
}

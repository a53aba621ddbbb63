package lun

import (
	"fmt"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
)

func TestNVMeFabric(t *testing.T) {
	type timeouts struct{ loss, fastFail string }
	for name, tt := range map[string]struct {
		controllers []timeouts
		queue       int
	}{
		"none":            {nil, 0},
		"the defaults":    {[]timeouts{{"600", "off"}}, 600},
		"the slowest one": {[]timeouts{{"600", "80"}, {"off", "90"}}, 90},
		"unlimited":       {[]timeouts{{"off", "off"}, {"600", "80"}}, -1},
	} {
		sysfs := fstest.MapFS{}
		for i, c := range tt.controllers {
			dir := fmt.Sprintf("block/nvme0n1/device/nvme%d/", i)
			sysfs[fmt.Sprintf("%snvme0c%dn1/size", dir, i)] = &fstest.MapFile{}
			sysfs[dir+"ctrl_loss_tmo"] = &fstest.MapFile{Data: []byte(c.loss + "\n")}
			sysfs[dir+"fast_io_fail_tmo"] = &fstest.MapFile{Data: []byte(c.fastFail + "\n")}
		}
		assert.Equal(t, NVMeFabric{Controllers: len(tt.controllers), Queue: tt.queue}, NVMeFabricOf(sysfs, "/dev/nvme0n1p1"), name)
	}
}

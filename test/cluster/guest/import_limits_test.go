package guest

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestImportKeepsTheLimitsOfProxmox(t *testing.T) {
	suite.Ordinary(t)
	r := newImportRig(t)
	dir := inputs(t)
	setPlatform(r, nil, func(*platform.Host) {}, "lan")
	args := api.GuestImportArgs{Source: dir + "/limited.conf", VG: "vg_san", Networks: []string{"lan"}}
	plan := func(firstDisk, secondDisk string) (api.GuestSettings, string) {
		rig.WriteFiles(t, dir, map[string]string{"limited.conf": "memory: 64\nsockets: 2\ncores: 4\nvcpus: 3\ncpuunits: 250\ncpulimit: 2\n" +
			"net0: virtio=bc:24:11:00:00:01,bridge=vmbr0,rate=12.5\n" +
			"virtio0: local:a.qcow2," + firstDisk + "\nvirtio1: local:c.qcow2," + secondDisk + "\n"})
		planned, _, err := planImport(r, args, true)
		require.NoError(t, err)
		settings, err := domainedit.Settings([]byte(planned.Definition))
		require.NoError(t, err)
		return settings, fmt.Sprint(planned.Notes)
	}

	settings, notes := plan("iops=500,mbps=10,mbps_max=50", "iops_rd=100,iops_wr=200,bps=1048576")
	assert.Equal(t, []int{3, 8, 250}, []int{settings.CPUs, settings.MaxCPUs, settings.CPUWeight})
	assert.Equal(t, api.DiskLimit{IOPS: 800, Bytes: 11 << 20}, settings.DiskLimit)
	assert.EqualValues(t, 12800<<10, settings.Interfaces[0].Limit)
	for _, want := range []string{"share the sum of their limits", "cpulimit", "mbps_max of virtio0", "reads and writes of virtio1"} {
		assert.Contains(t, notes, want)
	}
	assert.NotRegexp(t, "cpuunits|option rate|hot-plugged", notes)
	r.Completes(api.KindGuestImport, api.GuestImportArgs{
		Source: args.Source, VG: args.VG, Name: "kept", Networks: []string{"lan,mac=52:54:00:00:00:77"},
	})
	assert.Regexp(t, `(?s)current=.3.>8<.*<shares>250<.*sockets=.2. .*cores=.4.*total_iops_sec>800<`, r.DefinitionOf(r.B, "kept"))

	setPlatform(r, nil, func(h *platform.Host) { h.MaxCPUs = 4 }, "lan")
	giveFile(t, r.B, "/sys/fs/cgroup", "cgroup.controllers", "memory pids\n")
	giveFile(t, r.B, "/boot", "config-6.1", "\nCONFIG_NET_SCH_HTB=m\n")
	giveFile(t, r.B, "/proc/sys/kernel", "osrelease", "6.1\n")
	settings, notes = plan("iops=500,mbps=NaN", "mbps_rd=5,iops=-1")
	assert.Equal(t, []int{3, 0, 0}, []int{settings.CPUs, settings.MaxCPUs, settings.CPUWeight})
	assert.Zero(t, settings.DiskLimit)
	assert.Zero(t, settings.Interfaces[0].Limit)
	wanted := []string{"room for 8 CPUs", "the CPU weight", "limit of interface 1", "only some disks", "mbps of virtio0", "mbps_rd"}
	for _, want := range wanted {
		assert.Contains(t, notes, want)
	}
}

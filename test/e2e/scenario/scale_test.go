//go:build e2e

package scenario

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

func TestScale(t *testing.T) { realLVM.run(t, scenario{"growth", growth, true}) }

// growth compares how virtlvm and a bare lvs slow down from 100 to 1,000 volumes.
func growth(e *env) {
	e.wipeSecond()
	small, large := e.timeWith(100), e.timeWith(1000)
	lvs := large["lvs"].Seconds() / small["lvs"].Seconds()
	for _, name := range slices.Sorted(maps.Keys(small)) {
		e.value(name+"_100", small[name])
		e.value(name+"_1000", large[name])
		e.ratio(name+"_growth", large[name].Seconds()/small[name].Seconds(), lvs)
	}
}

// fillSecond creates the second VG with n volumes. It restores them from a metadata file, because each lvcreate takes
// seconds.
func (e *env) fillSecond(n int) {
	var volumes strings.Builder
	for i := range n {
		fmt.Fprintf(&volumes, `lv%[1]d { id = "scale0-0000-0000-0000-0000-%04[2]d-%06[1]d" status = ["READ", "WRITE", "VISIBLE"] segment_count = 1
segment1 { start_extent = 0 extent_count = 1 type = "striped" stripe_count = 1 stripes = ["pv0", %[1]d] } }
`, i, n)
	}
	require.NoError(e, e.a.WriteFile(e.ctx, "/tmp/volumes", []byte("logical_volumes {\n"+volumes.String()+"}\n")))
	e.must(e.a, fmt.Sprintf(`set -e
vgcreate -qq --metadatasize 8m --setautoactivation n %[1]s %[2]s
vgcfgbackup -qq -f /tmp/vg %[1]s
{ sed '/^}/,$d' /tmp/vg; cat /tmp/volumes; echo '}'; } >/tmp/filled
vgcfgrestore -qq -f /tmp/filled %[1]s
vgchange -qq -y --lock-type sanlock %[1]s
# lvmlockd can look for the lease volume before udev has created its link.
vgchange -qq --lockstart %[1]s || { udevadm settle; vgchange -qq --lockstart %[1]s; }`, cluster.Second, e.c.Profile.Device(2)))
}

func (e *env) timeWith(n int) map[string]time.Duration {
	e.fillSecond(n)
	defer e.wipeSecond()
	e.define(disk("scale", e.inSecond("lv1")), e.a)
	samples := map[string][]time.Duration{}
	for range 3 {
		for name, command := range map[string]string{
			"lvs": "lvs " + cluster.Second, "status": "virtlvm status || true", "lock_list": "virtlvm lock list " + cluster.Second,
		} {
			samples[name] = append(samples[name], e.took(e.a, command))
		}
		samples["start"] = append(samples["start"], e.took(e.a, "virsh -q start --paused scale"))
		samples["prepare"] = append(samples["prepare"], e.hookDuration(e.a, "scale", "prepare"))
		e.destroy(e.a, "scale")
		settle()
	}
	idle, err := time.ParseDuration(e.must(e.a, `used() { awk '/^usage_usec/ { print $2 }' /sys/fs/cgroup/system.slice/virtlvmd.service/cpu.stat; }
before=$(used); sleep 60; echo $(($(used) - before))us`))
	require.NoError(e, err)
	times := map[string]time.Duration{"idle_minute_cpu": idle}
	for name, all := range samples {
		times[name] = median(all)
	}
	return times
}

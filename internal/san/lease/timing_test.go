package lease_test

import (
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run/runtest"
	"virtlvm/internal/san/lease"
)

func TestTimingFor(t *testing.T) {
	for seconds, want := range map[time.Duration]lease.Timing{
		50: {IO: 2, Watchdog: 30}, 70: {IO: 4, Watchdog: 30}, 79: {IO: 4, Watchdog: 30}, 80: {IO: 5, Watchdog: 30},
		109: {IO: 5, Watchdog: 30}, 110: {IO: 5, Watchdog: 60}, 160: {IO: 10, Watchdog: 60},
	} {
		got, err := lease.TimingFor(seconds * time.Second)
		require.NoError(t, err)
		assert.Equal(t, want, got)
		assert.LessOrEqual(t, got.Recovery(), int(seconds))
	}
	for _, seconds := range []time.Duration{-70, 0, 49, 161} {
		_, err := lease.TimingFor(seconds * time.Second)
		require.ErrorContains(t, err, "from 50s to 160s")
	}
}

func TestConfiguredTiming(t *testing.T) {
	assert.Equal(t, lease.Timing{IO: 10, Watchdog: 60}, lease.ConfiguredTiming(fstest.MapFS{}))
	root := fstest.MapFS{"etc/sanlock/sanlock.conf": {Data: []byte("# io_timeout = 10\nio_timeout = 4\nwatchdog_fire_timeout = 30\n")}}
	assert.Equal(t, lease.Timing{IO: 4, Watchdog: 30}, lease.ConfiguredTiming(root))
}

// sanlock has seen the last renewal of kvm-b at 1000, and has checked it at 1060. Its leases expire after 1062.
func TestHostDiesBetweenTwoRenewals(t *testing.T) {
	const unchanged = "00000512 lvm_vg_san kvm-b 0000000900 0002 0001\n"
	for name, tt := range map[string]struct {
		now, theirs int
		disk        string // "": it must not be read
		want        model.HostState
	}{
		"in its last second":         {1062, 30, "", model.HostFail},
		"expired":                    {1063, 30, unchanged, model.HostDead},
		"a late renewal":             {1063, 30, "00000512 lvm_vg_san kvm-b 0000000961 0002 0001\n", model.HostFail},
		"it has rejoined":            {1063, 30, "00000512 lvm_vg_san kvm-b 0000000900 0002 0002\n", model.HostFail},
		"the disk is unreadable":     {1063, 30, "\n", model.HostFail},
		"its watchdog takes longer":  {1063, 60, "", model.HostFail},
		"this host has lost the LUN": {1073, 30, "", model.HostFail},
	} {
		t.Run(name, func(t *testing.T) {
			f := runtest.New(t)
			f.ExpectLine(hostStatusLine).Stdout("lockspace lvm_vg_san\n" +
				table("1", "1", "1059", "1060", "1060", "4", "kvm-a") + table("2", "1", "900", "1060", "1000", "4", "kvm-b"))
			f.ExpectLine(getsLine).Stdout("s lvm_vg_san:1:/dev/x:0 \nh 1 gen 1 timestamp 1059 LIVE\nh 2 gen 1 timestamp 900 FAIL\n")
			f.ExpectLine(daemonLine).Stdout("daemon kvm-a\n    watchdog_fire_timeout=30\n")
			if tt.disk != "" {
				f.ExpectLine(dumpLine(0)).Stdout(header + tt.disk)
			}
			r := lease.New(f, "/dev", func() time.Duration { return time.Duration(tt.now) * time.Second })
			r.WatchdogOf = func(string, lease.Host) int { return tt.theirs }

			hosts, err := r.Hosts(t.Context(), "vg_san")
			require.NoError(t, err)
			assert.Equal(t, tt.want, hosts[2].State)
		})
	}
}

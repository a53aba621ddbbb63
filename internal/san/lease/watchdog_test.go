package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run/runtest"
	"virtlvm/internal/san/lease"
)

// In the captures, kvm-b has an io_timeout of 2, and has last renewed at 1978. It gives up its leases at 1994.
func TestHostIsFailingUntilItsOwnWatchdogHasFired(t *testing.T) {
	for name, tt := range map[string]struct {
		capture          string
		now, own, theirs int
		state            model.HostState
		freeIn           int
	}{
		"equal":                    {"dead", 2005, 10, 10, model.HostDead, 0},
		"longer there":             {"dead", 2005, 10, 60, model.HostFail, 49},
		"in its last second":       {"dead", 2054, 10, 60, model.HostFail, 1},
		"it has fired":             {"dead", 2055, 10, 60, model.HostDead, 0},
		"longer than the default":  {"dead", 2085, 60, 120, model.HostFail, 29},
		"shorter there":            {"fail", 2015, 60, 10, model.HostFail, 39},
		"before sanlock's verdict": {"fail", 2000, 10, 60, model.HostFail, 54},
		"it has left":              {"left", 2122, 10, 60, model.HostDead, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := runtest.New(t)
			capture(t, f, tt.capture)
			f.ExpectLine(daemonLine).Stdout(fmt.Sprintf("daemon kvm-a\n    watchdog_fire_timeout=%d\n", tt.own)).Always()
			r := lease.New(f, "/dev", func() time.Duration { return time.Duration(tt.now) * time.Second })
			r.WatchdogOf = func(string, lease.Host) int { return tt.theirs }

			hosts, err := r.Hosts(t.Context(), "vg_san")
			require.NoError(t, err)
			assert.Equal(t, tt.state, hosts[2].State)
			assert.Equal(t, tt.freeIn, hosts[2].FreeIn)
		})
	}
}

func TestOrphansOutlastTheAdoptionOfTheirLockspace(t *testing.T) {
	const (
		lockspace = "daemon kvm-a\ns lvm_vg_san:1:/dev/mapper/vg_san-lvmlock:0\ns lvm_new:1:/dev/mapper/new-lvmlock:0 ADD\n"
		orphan    = "r lvm_vg_san:" + lv1 + ":/dev/mapper/vg_san-lvmlock:70254592:3 p 7 ORPHAN\n"
		started   = "VG vg_san lock_type=sanlock uuid\nLS sanlock lvm_vg_san\n"
	)
	f := runtest.New(t)
	r := at(f, 0)
	r.Mapper = func() ([]string, error) { return []string{"vg_san-lvmlock"}, nil }
	observe := func(info, status string) lease.Local {
		f.ExpectLine("lvmlockctl --info").Stdout(info)
		if status != "" {
			f.ExpectLine("sanlock client status").Stdout(status)
		}
		local, err := r.Local(t.Context())
		require.NoError(t, err)
		return local
	}

	local := observe("", lockspace+orphan)
	assert.Equal(t, []string{"vg_san"}, local.Forgotten)
	assert.Len(t, local.Orphans, 1)

	local = observe(started, lockspace+orphan)
	assert.Empty(t, local.Forgotten)
	assert.Len(t, local.Orphans, 1)

	assert.Empty(t, observe(started, lockspace).Orphans)
	assert.Empty(t, observe(started, "").Orphans, "sanlock is no longer asked")
}

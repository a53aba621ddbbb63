//go:build e2e

package scenario

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"virtlvm/test/e2e/cluster"
)

// TestAdoptPools uses a logical storage pool on the shared VG.
func TestAdoptPools(t *testing.T) {
	run(t, scenario{"pool_lifecycle", poolLifecycle, true}, scenario{"pool_start_storm", poolStartStorm, false})
}

// definePool defines the stopped pool "san". The returned function removes it together with all guests.
func (e *env) definePool() (remove func()) {
	for _, h := range e.hosts {
		e.must(h, "virsh pool-define-as san logical --source-name vg_san --target /dev/vg_san")
	}
	return func() {
		for _, h := range e.hosts {
			_ = h.Scrub(e.ctx) // repeated and checked after the scenario
			e.must(h, "virsh 'pool-destroy san; pool-undefine san'")
		}
	}
}

func poolGuest(lv string) cluster.Guest {
	return cluster.Guest{Name: lv, Disks: []cluster.Disk{{Type: "volume", Pool: "san", Source: lv}}}
}

func poolLifecycle(e *env) {
	defer e.must(e.a, "lvremove -y vg_san/pooled")
	defer e.definePool()()
	e.must(e.a, "lvchange -aey vg_san/vm2 && virsh pool-start san")
	e.released(e.one)
	e.holds(e.a, e.two, cluster.ModeEX)
	e.must(e.b, "! virsh pool-start san") // kvm-a holds vm2
	e.released(e.one)

	e.define(poolGuest("pooled"), e.a, e.b)
	e.must(e.a, "virsh vol-create-as san pooled 8M")
	e.must(e.b, "virsh start pooled --paused")
	e.must(e.a, "virsh pool-destroy san")
	e.must(e.b, "virtlvm guest migrate pooled --to-host kvm-a")
	e.wakeOnOldQEMU(e.a, "pooled")
	e.must(e.a, "virsh managedsave pooled && virsh pool-refresh san && virsh start pooled")
}

// poolStartStorm starts more guests at once than libvirtd has workers.
func poolStartStorm(e *env) {
	daemon := e.a.Libvirt()
	threads := "virt-admin -c " + daemon + ":///system server-threadpool-"
	defer e.definePool()()
	var starts []func() error
	for _, lv := range []string{"vm1", "vm2", "base"} {
		e.define(poolGuest(lv), e.a)
		starts = append(starts, func() error {
			_, err := e.a.Must(e.ctx, "virsh start --paused "+lv)
			return err
		})
	}
	e.must(e.a, threads+"set "+daemon+" --min-workers 2 --max-workers 2")
	defer e.must(e.a, threads+"set "+daemon+" --min-workers 5 --max-workers 20")
	require.NoError(e, cluster.Together(starts...))
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		if info := e.must(e.a, threads+"info "+daemon); !regexp.MustCompile(`maxWorkers *: 2\n`).MatchString(info) {
			return fmt.Errorf("the worker limit was not restored: %s", info)
		}
		return nil
	}))
}

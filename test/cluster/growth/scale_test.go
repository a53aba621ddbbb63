package growth

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/capacity"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/san"
)

var (
	scales      = flag.Bool("scale", false, "run a cluster of the largest supported size")
	scaleHosts  = flag.Int("scale.hosts", 32, "its hosts, at least 2")
	scaleGuests = flag.Int("scale.guests", 3000, "its guests, at least 10 for each host")
)

// TestScale is `make scale`. It registers all guests in four VGs, runs every tenth with automatic restart, and lets a host fail.
func TestScale(t *testing.T) {
	suite.Ordinary(t, suite.Alone)
	if !*scales {
		t.Skip("make scale runs it")
	}
	synctest.Test(t, func(t *testing.T) {
		s, hosts := largeSite(t)
		peers := s.countTraffic()
		s.ok("guest register --all")
		running := s.startEveryTenth(hosts)

		time.Sleep(5 * time.Minute)
		s.assertRunning(running, len(hosts))
		var alarms []api.Alarm
		require.Equal(t, http.StatusOK, s.get(api.RouteAlarms, &alarms))
		assert.Empty(t, alarms)

		peers.take()
		s.ok("guest show " + s.guests[1])
		assert.Less(t, peers.take(), len(hosts)*4096, "bytes of the answers about one guest")

		failed := hosts[len(hosts)-1]
		s.sim.Fail(failed)
		time.Sleep(10 * time.Minute)
		for _, g := range s.assertRunning(running, len(hosts)-1) {
			assert.NotEqual(t, failed, g.Host, g.Name)
		}

		peers.mu.Lock()
		defer peers.mu.Unlock()
		for path, bytes := range peers.largest {
			assert.Less(t, bytes, api.MaxPeerRequest/4, "the largest answer of %s", path)
		}
	})
}

// largeSite gives each host the definitions of all guests. It writes their files, as define does.
func largeSite(t *testing.T) (site, []string) {
	hosts := []string{"kvm-a"}
	for i := 1; i < *scaleHosts; i++ {
		hosts = append(hosts, fmt.Sprintf("kvm-b%02d", i))
	}
	s := site{T: t, sim: rig.NewAdminSim(t, hosts)}
	vgs := []string{"vg_san", "vg_two", "vg_three", "vg_four"}
	require.LessOrEqual(t, 2*(*scaleGuests), len(vgs)*capacity.MaxVolumes)
	for _, vg := range vgs[2:] {
		require.NoError(t, s.sim.Cluster.SAN.AddVG(san.VGSpec{Name: vg}))
	}
	for _, h := range s.sim.Cluster.Hosts {
		s.sim.SetMemory(h, 1<<20)
	}
	time.Sleep(11 * time.Minute) // until all hosts have found the VGs

	for i := range *scaleGuests {
		name := fmt.Sprintf("g%04d", i+1)
		s.guests = append(s.guests, name)
		vg := vgs[i/10%len(vgs)]
		_, err := s.sim.Cluster.SAN.AddLV(vg, san.LVSpec{Name: name, Size: 4 << 20, Tags: []string{diskTag(i)}})
		require.NoError(t, err)
		definition := cluster.XML(name, cluster.UUID(i+1), cluster.Disk{Path: "/dev/" + vg + "/" + name})
		for _, h := range s.sim.Cluster.Hosts {
			require.NoError(t, os.WriteFile(filepath.Join(h.Dir, "etc/libvirt/qemu", name+".xml"), definition, 0o600))
		}
	}
	return s, hosts
}

// startEveryTenth spreads those guests over the hosts, and returns their names.
func (s site) startEveryTenth(hosts []string) (started []string) {
	for ten := range slices.Chunk(s.guests, 10) {
		started = append(started, ten[0])
	}
	s.ok("ha enable " + strings.Join(started, " "))
	for i, name := range started {
		s.ok("guest start " + name + " --on " + hosts[i%len(hosts)])
	}
	return started
}

// assertRunning checks that all guests are listed and defined on a number of hosts, and that some run and are protected. It returns those.
func (s site) assertRunning(names []string, hosts int) (running []api.ClusterGuest) {
	var all api.ClusterGuests
	require.Equal(s, http.StatusOK, s.get(api.RouteClusterGuests, &all))
	require.Len(s, all.Guests, len(s.guests))
	for _, g := range all.Guests {
		assert.True(s, g.Registered, g.Name)
		assert.Len(s, g.DefinedOn, hosts, g.Name)
		if !slices.Contains(names, g.Name) {
			continue
		}
		assert.Equal(s, "running", g.State, g.Name)
		if hosts > 1 {
			assert.Equal(s, "protected", g.HA.State, "%s: %s", g.Name, g.HA.Detail)
		}
		running = append(running, g)
	}
	assert.Equal(s, len(s.guests), strings.Count("\n"+s.ok("list --names"), "\ng"))
	return running
}

package growth

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/suite"
)

// requestsAbout returns the commands and the paths of the API that concern only the first guest of a site.
func requestsAbout(uuid string) []string {
	return []string{
		"guest show g0001", "guest show " + uuid, "snapshot list g0001", "backup list g0001", "lock show g0001:vda",
		"/v1/cluster/guests/show?guest=g0001", "/v1/cluster/guests?guest=" + uuid, "/v1/guests/directory?guest=g0001",
		"/v1/guests?guest=g0001", "/v1/cluster/resources?guest=g0001", "/v1/guests/settings?guest=g0001",
		"/v1/backup/status?guest=" + uuid, "/v1/volumes?guest_uuid=" + uuid, "/v1/volumes?brief=true",
	}
}

func TestRequestAboutOneGuestReadsNoOther(t *testing.T) {
	suite.Ordinary(t)
	answered := map[string][]int{} // bytes from the other host, for each size
	for _, guests := range []int{3, 20} {
		withSite(t, guests, func(s site) {
			s.ok(s.creation())
			s.ok("snapshot create g0001 one")
			s.ok("backup create g0001 --to-dir " + s.sim.Dir)
			s.ok("ha enable g0001 g0002")
			s.ok("guest start g0001 --on kvm-b")
			s.ok("guest start g0002 g0003 --on kvm-a --parallel 1")
			s.settle()
			opened := s.watchOpens(s.filesOf(s.guests[1:]))
			peers := s.countTraffic()

			assert.Equal(t, guests, strings.Count(s.ok("list"), "g00"))
			require.GreaterOrEqual(t, len(opened()), 2*(guests-1), "the probe sees the reads of a listing")
			entry, _ := s.sim.A.Node().Registry.Lookup("g0001")
			for _, request := range requestsAbout(entry.UUID) {
				peers.take()
				if strings.HasPrefix(request, "/") {
					assert.Equal(t, http.StatusOK, s.get(request, nil), request)
				} else {
					s.ok(request)
				}
				assert.Empty(t, opened(), request)
				row := strings.ReplaceAll(request, entry.UUID, "UUID")
				answered[row] = append(answered[row], peers.take())
			}
		})
	}
	for request, bytes := range answered {
		assert.LessOrEqual(t, bytes[1], bytes[0]+bytes[0]/10, request)
	}
}

// unfiltered is a network on which the hosts list all their guests whatever they are asked, as release 0.6.0 does.
type unfiltered struct{ cluster.Net }

func (n unfiltered) Call(ctx context.Context, from, to, path string, body []byte) ([]byte, error) {
	if path == api.CallGuestDirectory.Path {
		body = []byte("{}")
	}
	return n.Net.Call(ctx, from, to, path, body)
}

func TestOneGuestIsDescribedAsInTheList(t *testing.T) {
	suite.Ordinary(t)
	withSite(t, 5, func(s site) {
		s.ok(s.creation())
		s.ok("ha enable g0001 g0002 g0003")
		s.ok("guest start g0001 g0002 g0003 --on kvm-b --parallel 1")
		s.ok("guest start g0004 --on kvm-a")
		s.ok("guest set g0002 g0003 --apart pair")
		s.sim.SetMemory(s.sim.A, 128) // not all of kvm-b's guests fit
		_, err := s.sim.Cluster.Hosts["kvm-b"].Virt.Define(ctx, cluster.XML("only-there", cluster.UUID(9)))
		require.NoError(t, err)
		time.Sleep(2 * time.Minute)
		s.settle()

		var all api.ClusterGuests
		require.Equal(t, http.StatusOK, s.get(api.RouteClusterGuests, &all))
		require.Len(t, all.Guests, 6)
		assert.NotEmpty(t, all.Guests[1].BrokenRules)
		assert.True(t, slices.ContainsFunc(all.Guests[:3], func(g api.ClusterGuest) bool { return g.HA.State == "unprotected" }))
		for _, network := range []cluster.Net{s.sim.Cluster.Direct(), unfiltered{s.sim.Cluster.Direct()}} {
			s.sim.Cluster.Net.Set(network)
			for _, listed := range all.Guests {
				for _, guest := range []string{listed.Name, listed.UUID} {
					var alone api.ClusterGuest
					require.Equal(t, http.StatusOK, s.get(api.RouteClusterGuest+"?guest="+guest, &alone), guest)
					assert.Equal(t, listed, alone, guest)
				}
			}
			var directory api.GuestDirectory
			require.Equal(t, http.StatusOK, s.get(api.RouteGuestDirectory+"?guest=g0005", &directory))
			assert.Len(t, directory.Guests, 2)
		}
	})
}

func TestGuestsAreSelectedByTagsAndNames(t *testing.T) {
	suite.Ordinary(t)
	withSite(t, 0, func(s site) {
		for name, tags := range map[string]string{"web1": "web,prod", "web2": "web", "db": "prod"} {
			s.ok(fmt.Sprintf("guest create %s --image vg_san/base --linked --memory 48M --network none --tag %s", name, tags))
		}
		for query, want := range map[string][]string{
			"tag=web": {"web1", "web2"}, "tag=web&tag=prod": {"web1"}, "tag=none": nil, "tag=web&guest=db": nil,
		} {
			var guests, directory struct{ Guests []struct{ Name string } }
			var resources []struct{ Name string }
			require.Equal(t, http.StatusOK, s.get(api.RouteClusterGuests+"?"+query, &guests))
			require.Equal(t, http.StatusOK, s.get(api.RouteGuestDirectory+"?"+query, &directory))
			require.Equal(t, http.StatusOK, s.get(api.RouteGuestResources+"?"+query, &resources))
			for _, list := range [][]struct{ Name string }{guests.Guests, directory.Guests, resources} {
				var names []string
				for _, g := range list {
					names = append(names, g.Name)
				}
				assert.Equal(t, want, slices.Compact(names), query)
			}
		}

		for i, h := range []*cluster.Host{s.sim.A, s.sim.Cluster.Hosts["kvm-b"]} {
			_, err := h.Virt.Define(ctx, cluster.XML("twin", cluster.UUID(i+1)))
			require.NoError(t, err)
		}
		for path, status := range map[string]int{
			api.RouteClusterGuest:                               http.StatusBadRequest,
			api.RouteClusterGuest + "?guest=twin":               http.StatusBadRequest,
			api.RouteClusterGuest + "?guest=" + cluster.UUID(2): http.StatusOK,
			api.RouteClusterGuest + "?guest=nobody":             http.StatusNotFound,
			api.RouteClusterGuests + "?guest=":                  http.StatusBadRequest,
			api.RouteClusterGuests + "?tag=":                    http.StatusBadRequest,
			api.RouteVolumes + "?guest_uuid=web1":               http.StatusBadRequest,
		} {
			assert.Equal(t, status, s.get(path, nil), path)
		}
		s.sim.Cluster.Cut.Set(func(_, _, _ string) bool { return true })
		assert.Equal(t, http.StatusGatewayTimeout, s.get(api.RouteClusterGuest+"?guest=nobody", nil), "kvm-b may have it")
	})
}

func TestNewGuestsReadNoOtherRecord(t *testing.T) {
	suite.Ordinary(t)
	withSite(t, 3, func(s site) {
		s.ok(s.creation())
		s.settle()
		records := s.filesOf(s.guests)
		for path, description := range records {
			if !strings.Contains(description, "record") {
				delete(records, path)
			}
		}
		opened := s.watchOpens(records)
		s.ok("guest create late --image vg_san/base --linked --memory 48M --network none")
		s.ok("guest unregister late")
		s.ok("guest register late")
		assert.Empty(t, opened())
	})
}

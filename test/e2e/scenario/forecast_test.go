//go:build e2e

package scenario

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

func TestHAForecast(t *testing.T) {
	number := func(name, otherwise string) uint64 {
		n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), otherwise), 10, 31)
		require.NoError(t, err, name)
		return n
	}
	for n := range number("RUNS", "5") {
		seed := number("SEED", "1") + n
		minutes.run(t, scenario{fmt.Sprint("cluster_", seed), func(e *env) { forecastHolds(e, seed) }, true})
	}
}

// amenity is something that only some hosts have.
type amenity struct {
	name            string // as it appears in the cause
	create, remove  string // shell commands
	element, device string // for the definition of a guest that needs it
}

func amenities() []amenity {
	return []amenity{
		{
			name: "br-fc", create: "ip link add br-fc type bridge && ip link set br-fc up", remove: "ip link del br-fc",
			device: "<interface type='bridge'><source bridge='br-fc'/><rom enabled='no'/></interface>",
		},
		{
			name:   "net-fc",
			create: "echo '<network><name>net-fc</name></network>' | virsh -q 'net-define /dev/stdin; net-start net-fc'",
			remove: "virsh -q 'net-destroy net-fc; net-undefine net-fc'",
			device: "<interface type='network'><source network='net-fc'/><rom enabled='no'/></interface>",
		},
		{
			name: "/srv/fc.conf", create: "echo text >/srv/fc.conf", remove: "rm /srv/fc.conf",
			element: "<sysinfo type='fwcfg'><entry name='opt/org.example/fc' file='/srv/fc.conf'/></sysinfo>",
		},
		{
			name: "/dev/fc-random", create: "ln -s urandom /dev/fc-random", remove: "rm /dev/fc-random",
			device: "<rng model='virtio'><backend model='random'>/dev/fc-random</backend></rng>",
		},
		{
			name: "192.0.2.7", create: "ip address add 192.0.2.7/32 dev lo", remove: "ip address del 192.0.2.7/32 dev lo",
			device: "<graphics type='vnc' autoport='yes'><listen type='address' address='192.0.2.7'/></graphics>",
		},
	}
}

// tenant is a guest of an unequalSite.
type tenant struct {
	name    string
	host    *cluster.Host
	needs   []amenity
	allowed []string
	// isLarge gives it 55% of the memory of a host, which it never touches. Two such guests overcommit a host.
	isLarge bool
	options string // of ha enable
}

// unequalSite is a random cluster, one of whose hosts is going to fail.
type unequalSite struct {
	*env
	has       map[*cluster.Host][]amenity
	failing   *cluster.Host
	survivors []*cluster.Host
	tenants   []tenant
}

func newUnequalSite(e *env, seed uint64) *unequalSite {
	random := rand.New(rand.NewPCG(seed, 0))
	chance := func(percent int) bool { return random.IntN(100) < percent }
	s := &unequalSite{env: e, has: map[*cluster.Host][]amenity{}, failing: e.hosts[random.IntN(len(e.hosts))]}
	s.survivors = slices.DeleteFunc(slices.Clone(e.hosts), func(h *cluster.Host) bool { return h == s.failing })
	for _, h := range e.hosts {
		s.has[h] = slices.DeleteFunc(amenities(), func(amenity) bool { return h != s.failing && chance(50) })
	}

	add := func(h *cluster.Host, isLarge bool) {
		g := tenant{name: fmt.Sprintf("fc%d-%c", seed, 'a'+len(s.tenants)), host: h, isLarge: isLarge}
		g.needs = slices.DeleteFunc(slices.Clone(s.has[h]), func(amenity) bool { return chance(80) })
		for _, other := range e.hosts {
			if other == h || chance(85) {
				g.allowed = append(g.allowed, other.Name)
			}
		}
		g.options = fmt.Sprintf("--priority %d --hosts %s", random.IntN(2), strings.Join(g.allowed, ","))
		if chance(30) {
			g.options += " --apart fc"
		}
		s.tenants = append(s.tenants, g)
	}
	for i := range 5 {
		add(s.failing, i == 0)
	}
	for _, h := range s.survivors {
		if chance(65) {
			add(h, true)
		}
	}
	return s
}

func (s *unequalSite) build() {
	for h, all := range s.has {
		for _, a := range all {
			s.must(h, a.create)
		}
	}
	large := s.must(s.a, `awk '/^MemTotal/ { print int($2 / 1024 * 0.55) }' /proc/meminfo`)
	for _, g := range s.tenants {
		volumes, err := s.c.CreateVolumes(s.ctx, 8, g.name)
		require.NoError(s, err)
		memory := "48"
		if g.isLarge {
			memory = large
		}
		s.must(g.host, "echo "+cluster.Quote(g.definition(volumes[0], memory))+" | virsh -q define /dev/stdin")
		s.step(g.host, fmt.Sprintf("virtlvm guest register %[1]s && virtlvm ha enable %[1]s %[2]s && virtlvm guest start %[1]s --on %[3]s 2>&1",
			g.name, g.options, g.host.Name))
	}
}

func (g tenant) definition(v cluster.Volume, mebibytes string) string {
	var elements, devices string
	for _, a := range g.needs {
		elements += a.element
		devices += a.device
	}
	return fmt.Sprintf(`<domain type='qemu'><name>%s</name><memory unit='MiB'>%s</memory>%s
		<os><type arch='x86_64' machine='pc'>hvm</type></os><devices>%s<controller type='usb' model='none'/><memballoon model='none'/>
		<disk type='block'><driver type='raw' cache='none'/><source dev='%s'/><target dev='vda' bus='virtio'/></disk></devices></domain>`,
		g.name, mebibytes, elements, devices, v.Path())
}

func (s *unequalSite) remove() {
	defer func() {
		for h, all := range s.has {
			for _, a := range all {
				s.must(h, a.remove+" 2>/dev/null || true") // a boot has removed some
			}
		}
	}()
	s.must(s.survivors[0], "virtlvm guest stop 'fc*' --force --yes")
	if !s.failing.Running() {
		s.rejoin(s.failing)
	}
	for _, g := range s.tenants {
		s.until(s.survivors[0], "virtlvm guest delete "+g.name+" --yes")
	}
}

// forecast returns the status of the guests by name, once no host's verdict is missing.
func (s *unequalSite) forecast() map[string]api.GuestHA {
	all := map[string]api.GuestHA{}
	s.step(s.survivors[0], "virtlvm host show "+s.failing.Name)
	require.NoError(s, cluster.Eventually(s.ctx, patience, func() error {
		var list api.ClusterGuests
		if err := s.survivors[0].Ask(s.ctx, &list, "guest", "list", "--cluster"); err != nil {
			return err
		}
		for _, g := range list.Guests {
			if g.HA == nil {
				continue
			}
			if g.HA.State != "protected" && g.HA.State != "unprotected" {
				return fmt.Errorf("%s is %s: %s", g.Name, g.HA.State, g.HA.Detail)
			}
			all[g.Name] = *g.HA
		}
		return nil
	}))
	return all
}

// awaitFate waits until a guest runs, or with mayStayDown until each host that is allowed to has refused it. It returns the host or nil.
func (s *unequalSite) awaitFate(g tenant, mayStayDown bool) (host *cluster.Host) {
	require.NoError(s, cluster.Eventually(s.ctx, 6*time.Minute, func() error {
		var undecided []string
		for _, h := range s.survivors {
			if s.must(h, "virsh -q domstate "+g.name) == "running" {
				host = h
				return nil
			}
			hasRefused := s.must(h, "virtlvm status | grep -c 'cannot restart.* "+g.name+"' || true") != "0"
			if slices.Contains(g.allowed, h.Name) && !hasRefused {
				undecided = append(undecided, h.Name)
			}
		}
		if mayStayDown && len(undecided) == 0 {
			return nil
		}
		s.pause(10 * time.Second) // the hosts need the processors
		return fmt.Errorf("%s does not run; these hosts have not refused it: %v", g.name, undecided)
	}))
	return host
}

// causes returns what the forecast must name for a guest that stays down.
func (s *unequalSite) causes(g tenant) (all []string) {
	for _, h := range s.survivors {
		for _, need := range g.needs {
			isMet := slices.Contains(s.has[h], need)
			if !isMet && slices.Contains(g.allowed, h.Name) {
				all = append(all, need.name)
			}
		}
	}
	if len(g.allowed) == 1 {
		all = append(all, "no other allowed host")
	}
	return all
}

// forecastHolds cuts the power of a host. Every guest that was called protected runs. Each other one had its cause named, and stays
// down or runs only by overcommit.
func forecastHolds(e *env, seed uint64) {
	s := newUnequalSite(e, seed)
	defer s.remove()
	s.build()
	foreseen := s.forecast()
	require.NoError(e, s.failing.Kill())
	failed := time.Now()

	places := map[string]*cluster.Host{}
	large := map[*cluster.Host]int{}
	for _, g := range s.tenants {
		status := foreseen[g.name]
		places[g.name] = g.host
		if g.host == s.failing {
			places[g.name] = s.awaitFate(g, status.RestartsOn == "")
			e.Logf("%s was %s, for %q; runs: %t, after at most %.0f s", g.name, status.State, status.RestartsOn,
				places[g.name] != nil, time.Since(failed).Seconds())
		}
		if g.isLarge {
			large[places[g.name]]++
		}
	}

	for _, g := range s.tenants {
		status := foreseen[g.name]
		host := places[g.name]
		switch {
		case g.host != s.failing, status.State == "protected":
			assert.Equal(e, []*cluster.Host{host}, e.runners(g.name), g.name)
		case host != nil:
			assert.Contains(e, status.Detail, "memory", g.name)
			assert.Greater(e, large[host], 1, "%s runs on %s without overcommitting it: %s", g.name, host.Name, status.Detail)
		default:
			assert.Contains(e, status.Detail, "no host can restart "+g.name)
			for _, cause := range s.causes(g) {
				assert.Contains(e, status.Detail, cause, g.name)
			}
			assert.Empty(e, e.runners(g.name), g.name)
		}
	}
}

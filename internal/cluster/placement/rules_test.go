package placement

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func member(name string, rules api.PlacementRules) Member {
	return Member{Name: name, UUID: name, PlacementRules: rules}
}

func placed(hosts map[string]string, members ...Member) Layout {
	layout := NewLayout(members...)
	for guest, host := range hosts {
		layout.Put(guest, host)
	}
	return layout
}

func rulesIn(layout Layout) func(uuid string) Rules {
	return func(uuid string) Rules {
		if i := slices.IndexFunc(layout.members, func(m Member) bool { return m.UUID == uuid }); i >= 0 {
			return Rules{Member: layout.members[i], Layout: layout}
		}
		return Rules{}
	}
}

func shop(name string, hosts ...string) Member {
	return member(name, api.PlacementRules{Together: "shop", Hosts: hosts})
}

// hostWithRoom answers for guests of the given sizes.
func hostWithRoom(name string, free int64, sizes ...int64) *Candidate {
	c := &Candidate{Host: name, promised: map[Pool]int64{}}
	for _, size := range sizes {
		c.Fits = append(c.Fits, Fit{Memory: size << 30, Free: free << 30})
	}
	return c
}

func TestViolations(t *testing.T) {
	apart := api.PlacementRules{Apart: "dc"}
	layout := placed(map[string]string{"app": "a", "db": "b", "dc1": "c", "dc2": "c"},
		shop("app", "b", "c"), shop("db"), shop("off", "c"), member("dc1", apart), member("dc2", apart))
	var found []string
	for _, problem := range layout.Violations() {
		found = append(found, problem.Condition())
	}
	assert.Equal(t, []string{
		"guest app is not on one of its allowed hosts: it runs on a, and is allowed on b, c",
		"keep-apart group dc is violated: dc1 and dc2 run on c",
		"keep-together group shop is violated: app runs on a, and db runs on b",
	}, found)
}

func TestContradictions(t *testing.T) {
	both := api.PlacementRules{Together: "shop", Apart: "dc"}
	of := func(members ...Member) Rules { return Rules{Member: members[0], Layout: NewLayout(members...)} }
	assert.Empty(t, of(shop("app", "a", "b"), shop("db", "b", "c"), shop("log")).Contradiction())
	assert.Contains(t, of(shop("app", "a", "b"), shop("db", "b", "c"), shop("log", "a", "c")).Contradiction(), "no host would be allowed")
	assert.Contains(t, of(member("app", both), member("db", both)).Contradiction(), "both in keep-together group shop")

	pinned := api.PlacementRules{Apart: "dc", Hosts: []string{"a"}}
	assert.Contains(t, of(member("dc1", pinned), member("dc2", pinned)).Confinement(), "both be allowed only on a")
	assert.Empty(t, of(member("dc1", pinned), member("dc2", api.PlacementRules{Apart: "dc"})).Confinement())
}

func TestChooseAll(t *testing.T) {
	choose := func(s Survey, members ...Member) (hosts []string) {
		rules := rulesIn(placed(map[string]string{"app": "old", "db": "old", "dc": "b"}, members...))
		for _, choice := range s.ChooseAll([]Request{{Index: 0, Rules: rules("app")}, {Index: 1}, {Index: 2, Rules: rules("db")}}) {
			hosts = append(hosts, choice.Host)
		}
		return hosts
	}
	survey := func(a, b int64) Survey { return Survey{hostWithRoom("a", a, 4, 4, 4), hostWithRoom("b", b, 4, 4, 4)} }

	assert.Equal(t, []string{"b", "a", "b"}, choose(survey(5, 10), shop("app"), shop("db")), "no other guest takes the room")
	assert.Equal(t, []string{"a", "b", "a"}, choose(survey(9, 10), shop("app"), shop("db", "a")), "a host that all may use")
	assert.Equal(t, []string{"b", "", "a"}, choose(survey(5, 6), shop("app"), shop("db")), "split rather than left behind")

	db := member("db", api.PlacementRules{Together: "shop", Apart: "x"})
	assert.Equal(t, []string{"a", "b", "a"}, choose(survey(9, 10), shop("app"), db, member("dc", api.PlacementRules{Apart: "x"})))

	unfit := survey(9, 10)
	unfit[1].Fits[2].Problems = []string{"it lacks a network"}
	assert.Equal(t, []string{"a", "b", "a"}, choose(unfit, shop("app"), shop("db")))
}

func TestBalanceMendsRules(t *testing.T) {
	for name, tt := range map[string]struct {
		on              map[string]string
		members         []Member
		pinned, drained string
		want            []string
	}{
		"allowed hosts": {
			on: map[string]string{"app": "a", "x": "b"}, members: []Member{member("app", api.PlacementRules{Hosts: []string{"b"}})},
			pinned: "x", want: []string{"app b"},
		},
		"from a drained host": {
			on: map[string]string{"app": "a", "x": "a"}, members: []Member{member("app", api.PlacementRules{Hosts: []string{"b"}})},
			drained: "a", want: []string{"app b"},
		},
		"a split group": {
			on: map[string]string{"app": "a", "db": "b"}, members: []Member{shop("app"), shop("db")}, pinned: "app", want: []string{"db a"},
		},
		"no split for the load": {on: map[string]string{"app": "a", "db": "a"}, members: []Member{shop("app"), shop("db")}},
		"a whole group": {
			on: map[string]string{"app": "a", "db": "a"}, members: []Member{shop("app", "b"), shop("db")}, want: []string{"app b", "db b"},
		},
		"alone if the group cannot follow": {
			on: map[string]string{"app": "a", "db": "a"}, members: []Member{shop("app", "b"), shop("db")}, pinned: "db", want: []string{"app b"},
		},
	} {
		var loads []Load
		for _, host := range []string{"a", "b"} {
			load := Load{Host: host, Drained: host == tt.drained}
			for _, guest := range []string{"app", "db", "x"} {
				if tt.on[guest] == host {
					load.Guests = append(load.Guests, Resident{Name: guest, UUID: guest, Memory: 8 << 30})
				}
			}
			load.Total = 64 << 30
			load.Free = load.Total - load.Assigned()
			loads = append(loads, load)
		}
		var got []string
		for _, m := range Balance(loads, rulesIn(placed(tt.on, tt.members...)), func(uuid, _ string) bool { return uuid != tt.pinned }) {
			got = append(got, m.Name+" "+m.To)
		}
		assert.Equal(t, tt.want, got, name)
	}
}

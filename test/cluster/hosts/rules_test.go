package hosts

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
	"virtlvm/test/fakevirt"
)

// ruled is a fleet with two more guests, app and log, which are registered but have no automatic restart.
type ruled struct{ *rig.Fleet }

func withRuled(t *testing.T, test func(*testing.T, ruled)) {
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		for i, name := range []string{"app", "log"} {
			f.Add(name, 6+i)
			f.Must(api.KindGuestRegister, api.RegisterArgs{Guest: name})
		}
		test(t, ruled{f})
	})
}

// typed runs a command line on the last host that is up, and returns its output in one line.
func (f ruled) typed(line string) (string, int) {
	output, code := f.Type(f.Up()[len(f.Up())-1].Name, strings.Fields(line)...)
	return strings.Join(strings.Fields(output), " "), code
}

func (f ruled) ok(line string) string {
	f.T.Helper()
	output, code := f.typed(line)
	require.Zero(f.T, code, "%s: %s", line, output)
	return output
}

func (f ruled) refused(line, words string) {
	f.T.Helper()
	output, code := f.typed(line)
	require.NotZero(f.T, code, "%s: %s", line, output)
	assert.Contains(f.T, output, words)
}

func (f ruled) virshMigrate(guest, to string) {
	from := f.Cluster.Hosts[f.Places()[guest]]
	require.NoError(f.T, fakevirt.Migrate(ctx, from.Virt, f.Cluster.Hosts[to].Virt, guest, fakevirt.MigrateOptions{}))
}

func (f ruled) rulesOf(guest string) api.PlacementRules {
	entry, _ := f.Hosts[1].Node().Registry.Lookup(guest)
	return entry.Rules()
}

// together requires that guests run on one host, and returns it.
func (f ruled) together(guests ...string) string {
	f.T.Helper()
	first := guests[0]
	on := f.Places()
	require.NotEmpty(f.T, on[first])
	for _, guest := range guests {
		require.Equal(f.T, on[first], on[guest], on)
	}
	return on[first]
}

func TestRulesAllowedHosts(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		assert.Contains(t, f.ok("guest set app --hosts kvm-b,kvm-a"), "allowed hosts: kvm-a, kvm-b")
		assert.Contains(t, f.ok("guest set app --hosts kvm-a,kvm-b"), "nothing changed")
		f.refused("guest migrate app --to-host kvm-c", "not one of its allowed hosts")
		f.refused("guest move app --to-host kvm-c", "not one of its allowed hosts")
	})
}

func TestRulesBrokenByVirsh(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		f.ok("guest set app --hosts kvm-a")
		f.virshMigrate("app", "kvm-c")
		time.Sleep(20 * time.Second)
		assert.Contains(t, f.Problems(), "guest app is not on one of its allowed hosts")
		assert.Contains(t, f.ok("guest show app"), "it runs on kvm-c, which is not one of its allowed hosts")
		f.ok("guest reboot app --force")
		assert.Equal(t, "kvm-c", f.Places()["app"])

		assert.Contains(t, f.ok("ha enable db --hosts kvm-b"), "move it with 'virtlvm cluster balance'")
		assert.Contains(t, f.ok("ha status db"), "it runs on kvm-a, which is not")
		f.ok("cluster balance")
		assert.Equal(t, "kvm-a", f.Places()["app"])
		assert.Equal(t, "kvm-b", f.Places()["db"])
		time.Sleep(20 * time.Second)
		assert.NotContains(t, f.Problems(), "allowed hosts")

		f.ok("guest stop app --force")
		f.refused("guest start app --on kvm-b", "allowed hosts")
		f.ok("guest set app --hosts=")
		f.ok("guest start app --on kvm-b")
	})
}

func TestRulesAreChecked(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		f.Add("plain", 8)
		f.refused("guest set plain --apart x", "run 'virtlvm guest register plain' first")
		f.refused("guest set app --hosts kvm-x", "kvm-x")
		f.refused("guest set app --together a,b", "invalid keep-together group")
		f.refused("guest set app --together x --apart x", "cannot be both")

		f.ok("guest set dc1 --together shop --hosts kvm-a")
		f.refused("guest set dc2 --together shop", "both in keep-together group shop and in keep-apart group dc with dc1")
		f.refused("guest set dc2 --hosts kvm-a", "both be allowed only on kvm-a")
		f.refused("guest set app --together shop --hosts kvm-b", "no host would be allowed")
		f.ok("guest set db --together shop")
		f.refused("ha enable db --hosts kvm-b", "no host would be allowed")
		assert.True(t, f.rulesOf("app").IsZero())
	})
}

func TestRulesLast(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		f.ok("guest set app --hosts kvm-a,kvm-c --together shop")
		f.ok("ha enable app --apart apps")
		assert.Equal(t, api.PlacementRules{Hosts: []string{"kvm-a", "kvm-c"}, Apart: "apps", Together: "shop"}, f.rulesOf("app"))
		assert.Contains(t, f.ok("ha disable app"), "to keep them, run 'virtlvm guest set app --apart apps'")

		f.ok("guest stop app --force")
		f.ok("guest rename app shop1")
		f.ok("guest set shop1 --apart other")
		assert.Equal(t, api.PlacementRules{Hosts: []string{"kvm-a", "kvm-c"}, Apart: "other", Together: "shop"}, f.rulesOf("shop1"))

		f.ok("guest set log --hosts kvm-b,kvm-c --together shop")
		f.Fail("kvm-c")
		assert.Contains(t, f.Submit("kvm-b", api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-c"}).Error, "no host would be allowed")
		require.Empty(t, f.Submit("kvm-b", api.KindGuestSet, api.GuestSetArgs{Guest: "log", RuleChange: api.RuleChange{Together: new("")}}).Error)
		require.Empty(t, f.Submit("kvm-b", api.KindHostRemove, api.HostRemoveArgs{Host: "kvm-c"}).Error)
		assert.Equal(t, []string{"kvm-a"}, f.rulesOf("shop1").Hosts)
		assert.Equal(t, []string{"kvm-b"}, f.rulesOf("log").Hosts)
	})
}

// host.remove uses this change, so that it cannot undo one that was made since it read the list.
func TestRulesLoseOneHost(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		remove := func(host string) string {
			return f.Submit("kvm-b", api.KindGuestSet, api.GuestSetArgs{Guest: "app", RuleChange: api.RuleChange{RemoveHost: host}}).Error
		}
		f.ok("ha enable app --hosts kvm-a,kvm-c")
		require.Empty(t, remove("kvm-b"))
		assert.Equal(t, []string{"kvm-a", "kvm-c"}, f.rulesOf("app").Hosts)
		require.Empty(t, remove("kvm-c"))
		assert.Equal(t, []string{"kvm-a"}, f.rulesOf("app").Hosts)
		assert.Contains(t, remove("kvm-a"), "kvm-a is its only allowed host")

		f.ok("ha disable app")
		assert.Empty(t, f.rulesOf("app").Hosts, "the rule still ends with automatic restart")
	})
}

func TestRulesKeepTogether(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		f.ok("guest set app --together shop")
		f.ok("guest set log --together shop")
		f.refused("guest migrate app --to-host kvm-b", "'virtlvm guest migrate app log --to-host kvm-b'")
		assert.NotContains(t, f.ok("guest migrate app log --to-host kvm-b"), "warning")
		assert.Equal(t, "kvm-b", f.together("app", "log"))

		f.ok("guest stop log --force")
		f.refused("guest start log --on kvm-c", "'virtlvm guest start log --on kvm-b'")
		f.ok("guest start log")
		assert.Equal(t, "kvm-b", f.together("app", "log"))

		assert.NotContains(t, f.ok("host drain kvm-b"), "warning")
		assert.NotEqual(t, "kvm-b", f.together("app", "log"))
		f.ok("host restore kvm-b")
		assert.Equal(t, "kvm-b", f.together("app", "log"))

		f.virshMigrate("log", "kvm-c")
		time.Sleep(time.Minute)
		assert.Contains(t, f.Problems(), "keep-together group shop is violated: app runs on kvm-b, and log runs on kvm-c")
		f.ok("cluster balance")
		f.together("app", "log")

		f.ok("guest stop app log --force")
		f.ok("guest start app log")
		f.together("app", "log")
	})
}

func TestRulesGiveWayToADrain(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		f.ok("guest set app --together shop --hosts kvm-a,kvm-b")
		f.ok("guest set log --together shop --hosts kvm-a,kvm-c")
		f.refused("guest migrate app log --to-host kvm-b", "log is not allowed on kvm-b")
		assert.Equal(t, "kvm-a", f.together("app", "log"))
		assert.Contains(t, f.ok("host drain kvm-a"), "no host can take all of keep-together group shop")
		assert.Empty(t, f.GuestsOn(f.A))

		f.ok("guest set app --hosts=")
		assert.Contains(t, f.ok("host drain kvm-b"), "of keep-apart group dc")
		assert.Equal(t, []int{7}, f.Counts())
	})
}

func TestRulesGuideRestarts(t *testing.T) {
	suite.Sweep(t)
	withRuled(t, func(t *testing.T, f ruled) {
		f.ok("guest migrate app --to-host kvm-c")
		for _, guest := range []string{"app", "db", "web1"} {
			f.ok("guest set " + guest + " --together shop")
		}
		f.Cut(f.A)
		f.AwaitRunning(6)
		assert.Equal(t, "kvm-c", f.together("app", "db", "web1"))
		f.RequireApart()
	})
}

package registration

import (
	"bytes"
	"maps"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
)

// guestOf050 is a guest with automatic restart as release 0.5.0 stores it.
func guestOf050() Sections {
	return Sections{
		"guest":     []byte(`{"version":1,"id":"one","definition":{"xml":"x"},"ha":{"priority":1,"hosts":["a","b"],"max_restarts":5}}`),
		"placement": []byte(`{"version":1,"id":"one","apart":"dc"}`),
	}
}

func mustDecode(t *testing.T, s Sections) *Guest {
	guest, err := Decode(s)
	require.NoError(t, err)
	return guest
}

func TestRulesOfAPolicyEndWithIt(t *testing.T) {
	s := guestOf050()
	guest := mustDecode(t, s)
	assert.Equal(t, api.PlacementRules{Hosts: []string{"a", "b"}, Apart: "dc"}, guest.Rules())
	guest.Encode(s)
	assert.NotContains(t, s, rulesSection)

	guest.ChangeRules(api.RuleChange{Apart: new("web"), Together: new("shop")})
	guest.SetPolicy(nil)
	assert.Equal(t, api.PlacementRules{Apart: "web", Together: "shop"}, guest.Rules())
}

func TestRulesAreStoredWhereTheOlderReleaseReadsThem(t *testing.T) {
	s := guestOf050()
	guest := mustDecode(t, s)
	guest.ChangeRules(api.RuleChange{Hosts: &[]string{"c", "b", "c"}, Apart: new("web"), Together: new("shop")})
	guest.Encode(s)
	assert.Contains(t, string(s[guestSection]), `"hosts":["b","c"]`)
	assert.Contains(t, string(s[placementSection]), `"apart":"web"`)
	assert.Equal(t, guest, mustDecode(t, s))

	maps.Copy(s, guestOf050()) // that release changes the policy, and keeps the sections that it does not know
	guest = mustDecode(t, s)
	want := api.PlacementRules{Hosts: []string{"a", "b"}, Apart: "dc", Together: "shop"}
	assert.Equal(t, want, guest.Rules())
	guest.SetPolicy(nil)
	assert.Equal(t, want, guest.Rules())
}

func TestPolicyChangesTheSameRules(t *testing.T) {
	guest := &Guest{}
	guest.ChangeRules(api.RuleChange{Hosts: &[]string{"a"}, Apart: new("dc")})
	guest.SetPolicy(&Policy{Hosts: []string{"b"}})
	assert.Equal(t, api.PlacementRules{Hosts: []string{"b"}}, guest.Rules())
	guest.ChangeRules(api.RuleChange{Hosts: &[]string{}})
	assert.True(t, guest.Rules().IsZero())
}

// A host saves a record whose encoding has changed, even if it has only meant to read it.
func TestEncodingKeepsTheRulesOfAnEarlierRegistration(t *testing.T) {
	s := guestOf050()
	mustDecode(t, s).Encode(s)
	s[rulesSection] = []byte(`{"version":1,"id":"earlier","together":"shop"}`)
	before := maps.Clone(s)

	guest := mustDecode(t, s)
	assert.Empty(t, guest.Rules().Together)
	guest.Encode(s)
	assert.True(t, maps.EqualFunc(before, s, bytes.Equal))

	s[rulesSection] = []byte(`{"version":2,"hosts":{}}`)
	_, err := Decode(s)
	require.ErrorContains(t, err, "newer version")
	Remove(s)
	assert.Empty(t, s)
}

package registration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRelate(t *testing.T) {
	registered := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	g := &Guest{
		Definition: Definition{Digest: "3", Host: "a", Time: registered}, Earlier: []string{"1", "2"},
		Conflicts: []Definition{{Digest: "x", Host: "c"}},
	}
	for name, c := range map[string]struct {
		local Definition
		base  Base
		want  Relation
	}{
		"identical":                   {Definition{Digest: "3"}, Base{}, Current},
		"reformatted":                 {Definition{Digest: "3'"}, Base{"3", "3'"}, Current},
		"undefined":                   {Definition{}, Base{"3", "3"}, Outdated},
		"unchanged":                   {Definition{Digest: "2'"}, Base{"2", "2'"}, Outdated},
		"edited":                      {Definition{Digest: "4"}, Base{"3", "3"}, Edited},
		"edited back":                 {Definition{Digest: "1"}, Base{"3", "3"}, Edited},
		"restored with its note":      {Definition{Digest: "2", Host: "a"}, Base{"2", "2"}, Outdated},
		"restored without a note":     {Definition{Digest: "2", Host: "a", Time: registered.Add(time.Hour)}, Base{}, Unrelated},
		"stored and since superseded": {Definition{Digest: "2"}, Base{"1", "1"}, Outdated},
		"edited back too late":        {Definition{Digest: "1"}, Base{"2", "2"}, Diverged},
		"edited too late":             {Definition{Digest: "4"}, Base{"2", "2"}, Diverged},
		"kept as a conflict":          {Definition{Digest: "x"}, Base{"2", "2"}, Outdated},
		"copied before":               {Definition{Digest: "0", Time: registered.Add(-time.Hour)}, Base{}, Unrelated},
		"edited without a note":       {Definition{Digest: "0", Time: registered.Add(time.Hour)}, Base{}, Diverged},
	} {
		if c.local.Host == "" {
			c.local.Host = "b"
		}
		assert.Equal(t, c.want, g.Relate(c.local, c.base), name)
	}
}

func TestDefinitionIgnoresLibvirtsComment(t *testing.T) {
	const doc = "<domain><!-- kept --></domain>\n"
	assert.Equal(t, NewDefinition([]byte(doc), "a", time.Time{}), NewDefinition([]byte("<!--\nWARNING\n-->\n\n"+doc), "a", time.Time{}))
}

// The stored form of version 1 must stay readable.
func TestDecode(t *testing.T) {
	const v1 = `{"version":1,"id":"X","definition":{"xml":"<domain/>\n","digest":"d","host":"a","time":"2026-01-01T00:00:00Z"},` +
		`"earlier":["c"],"state":{"tpm":"t"},"run":{"wanted":true,"serial":3,"open":true,` +
		`"host":{"name":"a","id":1,"generation":2,"boot":"b","watchdog":true},"attempts":[{"host":"a","error":"e"}]},` +
		`"ha":{"priority":1,"hosts":["a"],"max_restarts":5}}`
	s := Sections{"guest": []byte(v1), "state/tpm": []byte(`{"archive":"AA==","digest":"t","size":1}`), "snapshots": []byte("{}")}
	g, err := Decode(s)
	require.NoError(t, err)
	item, err := g.Item(s, "tpm")
	require.NoError(t, err)
	assert.Equal(t, []byte{0}, item.Archive)
	g.Encode(s)
	assert.JSONEq(t, v1, string(s["guest"]))

	Remove(s)
	assert.Len(t, s, 1)
	_, err = Decode(s)
	require.ErrorContains(t, err, "no valid registration")
	_, err = Decode(Sections{"guest": []byte(`{"version":2,"definition":[]}`)})
	require.ErrorContains(t, err, "newer version")
}

// Release 5282abb rewrites the section of the guest with the fields that it knows, and preserves other sections.
func TestPlacementIsASectionOfItsOwn(t *testing.T) {
	g, s := &Guest{Version: Version, ID: "one", Definition: Definition{XML: "x"}, HA: &Policy{Placement: Placement{Apart: "pair"}}}, Sections{}
	g.Encode(s)
	assert.NotContains(t, string(s[guestSection]), "pair")
	read, _ := Decode(s)
	assert.Equal(t, g, read)
	s[guestSection] = []byte(`{"version":1,"id":"two","definition":{"xml":"x"},"ha":{}}`)
	read, _ = Decode(s)
	assert.Equal(t, &Policy{}, read.HA, "it belongs to an earlier registration")
}

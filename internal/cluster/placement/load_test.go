package placement

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/peer"
)

func surveyOf(guest Resident, loads ...Load) (s Survey) {
	for _, l := range loads {
		s = append(s, &Candidate{Host: l.Host, Fits: []Fit{l.Fit(guest)}, promised: map[Pool]int64{}})
	}
	return s
}

func TestOvercommittedHostIsTheLastChoice(t *testing.T) {
	guest := Resident{UUID: "new", Memory: 6 << 30}
	other := []Resident{{UUID: "other", Memory: 6 << 30}}
	idle := Load{Host: "idle", Free: 9 << 30, Limit: 10 << 30, Guests: other}
	awaiting := Load{Host: "awaiting", Free: 10 << 30, Limit: 10 << 30, Arriving: other}
	small := Load{Host: "small", Free: 6 << 30, Limit: 7 << 30, Arriving: []Resident{guest}}

	assert.Equal(t, "small", surveyOf(guest, idle, awaiting, small).Choose(0, Rules{Preferred: "idle"}).Host, "its own claim is no obstacle")
	last := surveyOf(guest, idle).Choose(0, Rules{})
	assert.Equal(t, "idle", last.Host)
	assert.Contains(t, last.Reason(), "but its guests would have 12.00 GiB of memory, and the limit is 10.00 GiB")
	assert.False(t, Load{Guests: other}.Fit(guest).Overcommits(0), "the limit is unknown")
}

func TestHugePagesHaveALimitOfTheirOwn(t *testing.T) {
	load := Load{Limit: 4 << 30, TotalHuge: 8 << 30, Guests: []Resident{{UUID: "other", Memory: 6 << 30, Huge: true}}}
	assert.Empty(t, load.Overcommit())
	assert.False(t, load.Fit(Resident{Memory: 4 << 30}).Overcommits(0))
	assert.True(t, load.Fit(Resident{Memory: 4 << 30, Huge: true}).Overcommits(0))
}

func TestPagesOfAnExplicitSizeAreCounted(t *testing.T) {
	root := t.TempDir()
	for file, count := range map[string]string{
		"1048576kB/nr": "8", "1048576kB/free": "5", "1048576kB/resv": "1", "2048kB/nr": "0", "2048kB/nr_overcommit": "512",
	} {
		path := root + "/sys/kernel/mm/hugepages/hugepages-" + file + "_hugepages"
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(count+"\n"), 0o600))
	}
	load := Load{DefaultPage: 2 << 20, Free: 1 << 30, Pages: readPages(root, 64<<30)}
	against := func(gibibytes int, pages string) string {
		const format = `<domain><memory unit='G'>%d</memory><memoryBacking><hugepages>%s</hugepages></memoryBacking>
			<cpu><numa><cell id='0' memory='1' unit='G'/><cell id='1' memory='%d' unit='G'/></numa></cpu></domain>`
		g, err := ResidentOf(fmt.Appendf(nil, format, gibibytes, pages, gibibytes-1))
		require.NoError(t, err)
		return load.Fit(g).Against(0)
	}

	const gigantic = "<page size='1' unit='G'/>"
	assert.Empty(t, against(4, gigantic))
	assert.Equal(t, "not enough memory in huge pages of 1.00 GiB: 5.00 GiB required, 4.00 GiB available", against(5, gigantic))
	assert.Empty(t, against(5, gigantic+"<page size='2048' nodeset='0'/>"))
	assert.Empty(t, against(5, "<page size='1' unit='G' nodeset='0-1,^0'/>"))
	assert.Empty(t, against(1, ""), "the kernel adds them on demand")
	assert.NotEmpty(t, against(2, "<page size='2048'/>"))

	load = load.With(Resident{UUID: "other", Memory: 1 << 30, Huge: true, PageSize: 1 << 30})
	assert.NotEmpty(t, against(4, gigantic))
	assert.Empty(t, against(1, ""))
}

func TestMigratingGuestCountsOnItsDestination(t *testing.T) {
	guest := []Resident{{UUID: "vm"}}
	for from, to := range map[string]string{"a": "b", "b": "a"} {
		layout := NewLayout()
		layout.Put("vm", from)
		assert.Equal(t, to, layout.after(map[string]Load{from: {Guests: guest}, to: {Arriving: guest}}).Host("vm"))
	}
}

func TestHostWithThePreviousReleaseCanBeOvercommitted(t *testing.T) {
	peers := api.CallerFunc(func(_ context.Context, _, path string, _, out any) error {
		answer, isKnown := map[string]string{
			callEvaluate.Path: `[{"uuid": "new", "memory": 600, "free": 900}]`,
			CallLoad.Path:     `{"total": 1000, "free": 900, "free_huge": 0, "guests": [{"uuid": "idle", "memory": 600}]}`,
		}[path]
		if !isKnown {
			return &peer.RemoteError{Peer: "old", Err: &api.Error{Kind: api.KindNotFound}}
		}
		return json.Unmarshal([]byte(answer), out)
	})
	for ratio, overcommits := range map[float64]bool{1: true, 1.5: false} {
		l := Local{Name: "new", MemoryOvercommit: func() float64 { return ratio }}
		fit := l.Survey(t.Context(), peers, []string{"old"}, Guest{Name: "vm"})[0].Fits[0]
		assert.Empty(t, fit.Against(0))
		assert.Equal(t, overcommits, fit.Overcommits(0))
		assert.Equal(t, overcommits, l.ClaimOn(t.Context(), peers, "old", Claim{}).Fit(fit.Resident()).Overcommits(0))
	}
}

func TestClaimEndsWithItsLifeOrTheArrival(t *testing.T) {
	now := time.Unix(0, 0)
	held := claims{byOwner: map[string]heldClaim{"drain": {[]Resident{{UUID: "1"}, {UUID: "2"}}, now.Add(time.Minute)}}}
	assert.Equal(t, []Resident{{UUID: "2"}}, held.arriving([]Resident{{UUID: "1"}}, now))
	assert.Equal(t, []Resident{{UUID: "2"}}, held.arriving(nil, now), "a guest that has stopped again is not expected")
	assert.Empty(t, held.arriving(nil, now.Add(time.Minute)))
}

package placement

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func surveyOf(guest Resident, loads ...Load) (s Survey) {
	for _, l := range loads {
		s = append(s, &Candidate{Host: l.Host, Fits: []Fit{l.Fit(guest)}, promised: map[bool]int64{}})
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
	assert.False(t, Load{Guests: other}.Fit(guest).Overcommits(0), "release 0.6.0 states no limit")
}

func TestHugePagesHaveALimitOfTheirOwn(t *testing.T) {
	load := Load{Limit: 4 << 30, TotalHuge: 8 << 30, Guests: []Resident{{UUID: "other", Memory: 6 << 30, Huge: true}}}
	assert.Empty(t, load.Overcommit())
	assert.False(t, load.Fit(Resident{Memory: 4 << 30}).Overcommits(0))
	assert.True(t, load.Fit(Resident{Memory: 4 << 30, Huge: true}).Overcommits(0))
}

func TestClaimEndsWithItsLifeOrTheArrival(t *testing.T) {
	now := time.Unix(0, 0)
	held := claims{byOwner: map[string]heldClaim{"drain": {[]Resident{{UUID: "1"}, {UUID: "2"}}, now.Add(time.Minute)}}}
	assert.Equal(t, []Resident{{UUID: "2"}}, held.arriving([]Resident{{UUID: "1"}}, now))
	assert.Equal(t, []Resident{{UUID: "2"}}, held.arriving(nil, now), "a guest that has stopped again is not expected")
	assert.Empty(t, held.arriving(nil, now.Add(time.Minute)))
}

package check

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/san/vgread"
)

func listingRows() []row {
	compared := func(err error) func(*Facts) { return func(f *Facts) { f.Listings.Compared["vg_san"] = err } }
	return []row{
		{"lvm.listing", "agrees", compared(nil), api.CheckPass, "agrees with lvs in vg_san", ""},
		{"lvm.listing", "unusual", compared(vgread.ErrUnusual), api.CheckSkip, "listed with lvs", ""},
		{"lvm.listing", "busy", compared(vgread.ErrBusy), api.CheckSkip, "being changed", ""},
		{"lvm.listing", "no answer", compared(errBroken), api.CheckWarn, "cannot be determined", ""},
		{"lvm.listing", "differs", func(f *Facts) { f.Listings.Difference = "Size 1, not 2" }, api.CheckWarn, "Size 1", `listing = "lvs"`},
	}
}

type fakeMetadata struct {
	verified []string
	err      error
	reason   string
}

func (m *fakeMetadata) Verify(_ context.Context, vg string) error {
	m.verified = append(m.verified, vg)
	return m.err
}

func (m *fakeMetadata) Disabled() string { return m.reason }

func TestOnlyADifferingListingIsAnAlarm(t *testing.T) {
	metadata := &fakeMetadata{err: errBroken}
	h := newHost(t)
	h.Metadata = metadata
	h.ListsWithLVS = func() bool { return false }
	w := &Watcher{Checker: New(h.Sources, nil), Changed: func() time.Time { return time.Time{} }}
	hasAlarm := func() bool {
		problems, err := w.Find(t.Context())
		require.NoError(t, err)
		return slices.ContainsFunc(problems, func(p *alarm.Problem) bool { return p.Name == "lvm.listing" })
	}
	assert.False(t, hasAlarm())

	metadata.reason = "found by virtlvm check"
	assert.True(t, hasAlarm())
	assert.Equal(t, []string{"vg_san"}, metadata.verified, "only a full pass compares")
}

func TestListingIsNotComparedWhileLVSIsForced(t *testing.T) {
	metadata := &fakeMetadata{}
	sources := Sources{Metadata: metadata, ListsWithLVS: func() bool { return true }}
	sources.gatherListings(t.Context(), good())
	assert.Empty(t, metadata.verified)
}

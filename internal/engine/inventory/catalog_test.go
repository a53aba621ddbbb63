package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/enginetest"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// sources are the LVM and the PVs of a host with one VG. They record what has been read.
type sources struct {
	*enginetest.Host
	sequence  int64
	noVersion bool  // as with a missing PV
	textErr   error // of reading the text
	lvsErr    error
	unlocked  bool   // LVM cannot lock the VG
	duringLVS func() // runs after lvs has read the VG
	reads     []string
}

func newCatalog(t *testing.T) (*Catalog, *sources) {
	s := &sources{Host: enginetest.NewHost("a"), sequence: 1, duringLVS: func() {}}
	observer := newObserver(s.Host)
	_, err := observer.Observe(t.Context())
	require.NoError(t, err)
	board := health.NewBoard(s.Env)
	scope := locking.NewScope(locking.ScopeDeps{Env: s.Env})
	return NewCatalog(CatalogDeps{
		Env: s.Env, LVM: s, Metadata: s, Queues: observer.Queues, Observer: observer, Scope: scope, Health: board,
		Contention: &locking.Contention{Health: board, Scope: scope},
	}), s
}

// create is a change by any host.
func (s *sources) create(lv string) {
	s.Volumes = append(s.Volumes, enginetest.Volume(lv))
	s.sequence++
}

// took returns the reads since its last call.
func (s *sources) took() []string {
	defer func() { s.reads = nil }()
	return s.reads
}

func (s *sources) version() vgread.Version {
	if s.noVersion {
		return ""
	}
	return vgread.Version(fmt.Sprint(s.sequence))
}

func (s *sources) Version(context.Context, string) (vgread.Version, error) { return s.version(), nil }

func (s *sources) Versions(context.Context) (map[string]vgread.Version, error) {
	return map[string]vgread.Version{"vg": s.version()}, nil
}

func (s *sources) Read(context.Context, string) (*vgread.Metadata, error) {
	if s.textErr != nil {
		return nil, s.textErr
	}
	s.reads = append(s.reads, "text")
	return &vgread.Metadata{Version: s.version(), VG: s.group(), Volumes: slices.Clone(s.Volumes), Sequence: s.sequence}, nil
}

func (s *sources) group() lvm.VG {
	return lvm.VG{Name: "vg", LockType: model.LockSanlock, Volumes: len(s.Volumes)}
}

func (s *sources) VGs(context.Context, ...string) ([]lvm.VG, error) {
	s.reads = append(s.reads, "vgs")
	return []lvm.VG{s.group()}, nil
}

func (s *sources) Inventory(context.Context, ...string) (vols []model.Volume, missing []string, unlocked lvm.Unlocked, err error) {
	s.reads = append(s.reads, "lvs")
	vols = slices.Clone(s.Volumes)
	if s.unlocked {
		unlocked.VGs = []string{"vg"}
	}
	s.duringLVS()
	return vols, nil, unlocked, s.lvsErr
}

func (s *sources) InventoryWithoutLock(context.Context, string) (vols []model.Volume, exists bool, err error) {
	s.reads = append(s.reads, "lvs --nolocking")
	return slices.Clone(s.Volumes), true, nil
}

func names(ctx context.Context, t *testing.T, ct *Catalog) []string {
	t.Helper()
	vols, err := ct.Inventory(ctx, "vg")
	require.NoError(t, err)
	return model.Names(vols)
}

func TestListingIsCurrentFromEachSource(t *testing.T) {
	for name, c := range map[string]struct {
		prepare            func(*sources)
		changed, unchanged []string
	}{
		"plain":        {func(*sources) {}, []string{"text"}, nil},
		"unusual":      {func(s *sources) { s.textErr = vgread.ErrUnusual }, []string{"lvs"}, nil},
		"busy":         {func(s *sources) { s.textErr = vgread.ErrBusy }, []string{"lvs"}, nil},
		"forced":       {func(s *sources) { s.Settings.ListWithLVS = true }, []string{"lvs"}, nil},
		"a missing PV": {func(s *sources) { s.noVersion = true }, []string{"lvs"}, []string{"lvs"}},
	} {
		t.Run(name, func(t *testing.T) {
			ct, s := newCatalog(t)
			c.prepare(s)
			ctx := view.New(t.Context())
			assert.Equal(t, []string{"vg/a"}, names(ctx, t, ct))
			assert.Equal(t, c.changed, s.took())
			assert.Equal(t, []string{"vg/a"}, names(ctx, t, ct))
			assert.Equal(t, c.unchanged, s.took())

			s.create("b")
			assert.Equal(t, []string{"vg/a", "vg/b"}, names(ctx, t, ct), "a view keeps no listing")
			assert.Equal(t, c.changed, s.took())
		})
	}
}

func TestReportThatAChangeOvertakesIsNotReused(t *testing.T) {
	ct, s := newCatalog(t)
	s.textErr = vgread.ErrUnusual
	s.duringLVS = func() {
		s.duringLVS = func() {}
		s.create("b")
	}
	assert.Equal(t, []string{"vg/a"}, names(t.Context(), t, ct))
	assert.Equal(t, []string{"vg/a", "vg/b"}, names(t.Context(), t, ct))
}

func TestOnlyLVMEndsAnUnlockedListing(t *testing.T) {
	ct, s := newCatalog(t)
	s.unlocked = true
	_, err := ct.Report(t.Context(), "vg")
	require.NoError(t, err)
	s.took()

	ctx := view.New(t.Context())
	for range 2 {
		_, _, err = ct.FindLocked(ctx, "vg", "a")
		assert.Equal(t, api.KindLocking, api.KindOf(err))
	}
	assert.Equal(t, []string{"lvs"}, s.took(), "an operation waits only once for the lock")

	s.unlocked = false
	for range 2 {
		_, found, err := ct.FindLocked(t.Context(), "vg", "a")
		require.NoError(t, err)
		assert.True(t, found)
	}
	assert.Equal(t, []string{"lvs"}, s.took())
}

func TestDisplayTakesNoLockAndDecidesNothing(t *testing.T) {
	ct, s := newCatalog(t)
	s.textErr = vgread.ErrBusy
	display := view.ForDisplay(t.Context())
	names(display, t, ct)
	assert.Equal(t, []string{"vg/a"}, names(display, t, ct))
	assert.Equal(t, []string{"lvs --nolocking"}, s.took())
	assert.Empty(t, ct.LastListing("vg").ByName)

	_, _, err := ct.FindLocked(display, "vg", "a")
	require.NoError(t, err)
	assert.Equal(t, []string{"lvs"}, s.took())
}

func TestRunningGuestIsLocatedWhileItsVGIsUnreadable(t *testing.T) {
	ct, s := newCatalog(t)
	s.create("inactive")
	s.Modes["a"] = model.ModeEX
	names(t.Context(), t, ct)
	s.noVersion = true
	s.lvsErr = errors.New("the storage hangs")

	rs := &Resolver{Catalog: ct, LVM: s}
	for _, c := range []struct {
		resolver *Resolver
		lv       string
		isFound  bool
	}{{rs.ForRunningGuest(), "a", true}, {rs.ForRunningGuest(), "inactive", false}, {rs, "a", false}} {
		_, err := c.resolver.list(t.Context(), "vg", []*Image{{Ref: domain.Ref{VG: "vg", LV: c.lv}}})
		assert.Equal(t, c.isFound, err == nil, c.lv)
	}
}

func TestForgottenRecordReturnsIfItStillExists(t *testing.T) {
	ct, s := newCatalog(t)
	const uuid = "4b1f2d6e-0000-4000-8000-000000000001"
	s.create(model.RecordLV(uuid))
	before := names(t.Context(), t, ct)
	ct.ForgetRecord("vg", uuid)
	assert.Len(t, ct.LastListing("vg").ByName, 1)
	assert.Equal(t, before, names(t.Context(), t, ct))
}

func TestGroupsRunVGSOncePerUnusualVersionAndWhenItIsDue(t *testing.T) {
	ct, s := newCatalog(t)
	s.textErr = vgread.ErrUnusual
	volumes := func() int {
		groups, err := ct.PeriodicGroups(t.Context())
		require.NoError(t, err)
		return groups[0].Volumes
	}
	assert.Equal(t, 1, volumes())
	assert.Equal(t, 1, volumes())
	assert.Equal(t, []string{"vgs"}, s.took())

	s.create("b")
	assert.Equal(t, 2, volumes())
	assert.Equal(t, []string{"vgs"}, s.took())

	s.Clock = s.Clock.Add(reportInterval + time.Second)
	assert.Equal(t, 2, volumes())
	assert.Equal(t, []string{"vgs"}, s.took())
}

func TestOnlyObserversShareTheReportsOfAnIncompleteVG(t *testing.T) {
	ct, s := newCatalog(t)
	s.noVersion = true
	listTwice := func(ctx context.Context) []string {
		for range 2 {
			_, err := ct.Groups(ctx)
			require.NoError(t, err)
			names(ctx, t, ct)
		}
		return s.took()
	}
	assert.Equal(t, []string{"vgs", "lvs"}, listTwice(view.ForObserver(t.Context())))
	assert.Equal(t, []string{"vgs", "lvs", "vgs", "lvs"}, listTwice(view.New(t.Context())))
}

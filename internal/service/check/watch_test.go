package check

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

func TestEveryCheckHasADecision(t *testing.T) {
	var ids []string
	for _, c := range All() {
		ids = append(ids, c.ID)
	}
	assert.ElementsMatch(t, ids, slices.Collect(maps.Keys(coverages())))
	assert.Empty(t, append(alarmsOf(good(), true), alarmsOf(good(), false)...))
}

func TestWatcher(t *testing.T) {
	h, at, changed := newHost(t), now, time.Time{}
	h.Now = func() time.Time { return at }
	w := &Watcher{Checker: New(h.Sources, nil), Changed: func() time.Time { return changed }}
	found := func() (keys []string) {
		problems, err := w.Find(t.Context())
		require.NoError(t, err)
		for _, a := range alarm.Render("kvm-a", problems...) {
			keys = append(keys, a.Key+" "+a.Severity)
		}
		return keys
	}
	const unlocked = "check/kvm-a/volumes.dm_without_lock critical"
	assert.Contains(t, found(), "check/kvm-a/sanlock.watchdog critical")

	w.sources.Space = func(path string) Space { return Space{Path: path, Free: 100 << 20, Files: 1000} }
	h.f.vm1().Actual.Lock = model.ModeOff
	assert.Contains(t, found(), "check/kvm-a/virtlvm.space warning")
	assert.NotContains(t, found(), unlocked, "a quick pass runs no LVM command")
	changed = now
	assert.Contains(t, found(), unlocked)

	h.f, at = good(), at.Add(time.Minute)
	assert.NotContains(t, found(), unlocked)
}

func TestEachFailedPathIsAnObject(t *testing.T) {
	f, w := good(), &Watcher{Checker: New(newHost(t).Sources, nil)}
	f.PVs.Value = []lvm.PV{{Name: "/dev/mapper/lun", VG: f.san().VG.Name}}
	failed := func(active, total int) (objects int) {
		f.Paths.Maps = map[string]Multipath{"/dev/mapper/lun": {Active: active, Total: total}}
		for _, p := range w.failedPaths(f) {
			objects += len(p.Objects)
		}
		return objects
	}
	assert.Equal(t, []int{1, 0, 1, 2, 2, 0}, []int{failed(1, 1), failed(4, 4), failed(3, 4), failed(2, 4), failed(2, 2), failed(4, 4)})
	f.Paths.Err = errors.New("multipathd does not respond")
	assert.Equal(t, 1, failed(0, 0))
}

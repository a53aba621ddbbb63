package activation

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/san/lvm"
)

// lateStorage is the interval at which new VGs are searched for.
const lateStorage = 30 * time.Second

// LockspaceHistory remembers the VGs whose lockspaces have been started since the boot. If one of them is stopped, an
// administrator has stopped it.
type LockspaceHistory struct {
	// Dir has an empty file per VG UUID for the next daemon. It must not survive a boot.
	Dir  string
	seen sync.Map
}

// watched is the entry that shows that a daemon has kept the history since the boot.
const watched = "watched"

func (h *LockspaceHistory) add(uuid string) {
	if _, known := h.seen.LoadOrStore(uuid, true); !known && os.MkdirAll(h.Dir, 0o700) == nil {
		_ = os.WriteFile(filepath.Join(h.Dir, uuid), nil, 0o600) //nolint:errcheck // at worst, the next daemon starts the lockspace
	}
}

func (h *LockspaceHistory) has(uuid string) bool {
	_, known := h.seen.Load(uuid)
	_, err := os.Stat(filepath.Join(h.Dir, uuid))
	return known || err == nil
}

// StartLockspaces starts the lockspace of each managed VG when its storage appears, once per boot, until ctx ends.
func (ls *Lockspaces) StartLockspaces(ctx context.Context) {
	complete := false
	for {
		endPass := task.Begin(ctx)
		booting := ls.Uptime() < inventory.BootWindow
		vgs, err := ls.Scope.VGs(), error(nil) // the periodic survey keeps them current
		if booting || !complete {
			vgs, err = ls.Catalog.Groups(ctx)
		}
		if !booting && !ls.History.has(watched) { // as after an upgrade: a stopped lockspace may be intended
			for _, vg := range vgs {
				ls.History.add(vg.UUID)
			}
		}
		if booting || err == nil {
			ls.History.add(watched)
		}
		pause := ls.Settings().LockstartRetry
		if complete = ls.startNew(ctx, vgs); complete || !booting {
			pause = max(pause, lateStorage)
		}
		endPass()
		select {
		case <-ls.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// startNew starts the lockspaces that are not in the history. It reports whether there are managed VGs and none has failed.
func (ls *Lockspaces) startNew(ctx context.Context, vgs []lvm.VG) (complete bool) {
	var found, started, failed bool
	for _, vg := range vgs {
		ours, _ := ls.Scope.Manages(vg.Name, vg.LockType) //nolint:errcheck // a VG with an unsupported lock type is not managed
		if found = found || ours; !ours || ls.History.has(vg.UUID) {
			continue
		}
		err := ls.startLockspace(ctx, vg.Name, "lockspace not started after boot")
		if ls.Health.SetVG(vg.Name, err); err != nil {
			failed = true
			continue
		}
		ls.History.add(vg.UUID)
		started = true
	}
	if started {
		ls.Survey(view.New(ctx))
		ls.Signals.Kick()
		ls.Joined.Set()
	}
	return found && !failed
}

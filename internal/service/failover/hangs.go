package failover

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/service/monitor"
)

const (
	// HangPause separates two passes of Hangs.
	HangPause = 2 * time.Second
	// resetWindow is how long after a reset by its watchdog a guest is still restarted. Later, it has booted too far.
	resetWindow = 15 * time.Second
	// dumpIdle is how long a crashed guest must have transferred no data before its crash dump counts as ended.
	dumpIdle = 2 * time.Minute
)

// Libvirt is the part of rpc.Virt that Hangs uses.
type Libvirt interface {
	Screenshot(ctx context.Context, uuid string) ([]byte, error)
	ResumePanicked(ctx context.Context, uuid string) error
}

// Hangs restarts the protected guests that have panicked or whose watchdog has fired. Only one goroutine may use it.
type Hangs struct {
	Local
	Libvirt Libvirt
	Mishaps *monitor.Mishaps
	Load    func(context.Context) (map[string]api.LoadCounters, error)

	halted map[string]bool // UUIDs, at the last pass
	dumps  map[string]dump // by UUID
}

// dump is the progress of a crashed guest that may be writing its memory.
type dump struct {
	bytes int64
	since time.Duration // uptime
}

// Pass acts on a halted guest only at its second sight, because libvirt may be about to dump or reset it.
func (h *Hangs) Pass(ctx context.Context) {
	k := h.Ports()
	now, _ := h.Recent() //nolint:errcheck // the engine reports that
	halted, dumps := map[string]bool{}, map[string]dump{}
	for uuid, g := range now.ByUUID {
		if g.Alive != running.Alive || g.Job.Async == "dump" || migrating(g) || strings.HasPrefix(g.Name, api.TestGuestPrefix) {
			continue
		}
		e, _ := k.Registry.Lookup(uuid)
		protected, m := h.protectedHere(e), h.Mishaps.Of(g)
		switch halted[uuid] = g.Panicked() || g.PausedByWatchdog(); {
		case halted[uuid] && !h.halted[uuid]:
		case g.Panicked():
			h.afterPanic(ctx, g, protected)
		case !protected:
		case g.PausedByWatchdog():
			h.restart(ctx, g, "pause")
		case m.Watchdog == "reset" && !m.Handled && h.Now().Sub(m.At) < resetWindow && !k.Placement.Mark.Drained():
			h.restart(ctx, g, m.Watchdog)
		case m.Dumping && g.State == "running":
			if dumps[uuid] = h.progress(ctx, uuid); h.Uptime()-dumps[uuid].since > dumpIdle {
				h.restart(ctx, g, "")
			}
		}
	}
	h.halted, h.dumps = halted, dumps
}

// afterPanic lets a guest continue if it may still write a crash dump, or if it is not protected. Its own settings then apply,
// as they would without the device. A device that virtlvm has not added is left to libvirt.
func (h *Hangs) afterPanic(ctx context.Context, g running.Guest, protected bool) {
	dom, err := domain.ParseStatus(g.XML)
	switch {
	case err != nil:
	case protected && !dom.Panic.BeforeDump:
		h.restart(ctx, g, "")
	case protected, dom.Panic.Managed:
		h.Mishaps.Handle(rpc.Mishap{Guest: g.Name, UUID: g.UUID, ID: g.ID, Dumping: true}, h.screenshot(ctx, g))
		err = h.Libvirt.ResumePanicked(ctx, g.UUID)
	}
	if err != nil {
		h.Log.Warn("cannot resume a guest that has panicked", "guest", g.Name, "err", err)
	}
}

// progress takes unknown counters for progress. It ignores received packets, which need no running kernel.
func (h *Hangs) progress(ctx context.Context, uuid string) dump {
	all, err := h.Load(ctx)
	tolerate.Log(ctx, "read the counters of the guests", err)
	now, counters := dump{since: h.Uptime()}, all[uuid]
	if counters.Disk == nil {
		return now
	}
	if now.bytes = counters.Disk.In + counters.Disk.Out; counters.Network != nil {
		now.bytes += counters.Network.Out
	}
	if last, known := h.dumps[uuid]; known && last.bytes == now.bytes {
		return last
	}
	return now
}

// restart powers a guest off. The supervisor starts it again, and counts that against its limit. watchdog is empty after a panic.
func (h *Hangs) restart(ctx context.Context, g running.Guest, watchdog string) {
	commands, key := h.Commands("restart of a hung guest"), fmt.Sprintf("hang %s %s %d %d", h.BootID, g.UUID, g.PID, g.Start)
	child, err := commands.Find(ctx, key)
	if err != nil || child.Status != command.ChildAbsent { // the alarm remains if the command has failed
		return
	}
	reason := registration.EndPanicked
	if watchdog != "" {
		reason = registration.EndWatchdog
	}
	h.Reserve(ctx)
	screenshot := h.screenshot(ctx, g)
	h.Reserve(ctx) // the screenshot may have taken all the room
	registry := h.Ports().Registry
	if err = registry.BeginLeaving(g.UUID, reason, failoverstate.RestartTime); err == nil {
		// Only now, because a later pass does not act on a reset that is handled.
		h.Mishaps.Handle(rpc.Mishap{Guest: g.Name, UUID: g.UUID, ID: g.ID, Watchdog: watchdog}, screenshot)
		stop := command.NewRequest(api.KindGuestStop, h.Host, api.StopArgs{Guest: g.Name, Force: true})
		_, err = commands.Ensure(guest.ForRestart(ctx), key, stop)
	}
	if err != nil {
		registry.CancelLeaving(g.UUID, reason)
		h.Log.Warn("cannot power off a hung guest; will retry", "guest", g.Name, "err", err)
	}
}

// screenshot replaces the stored screen of a guest, and returns its path. A guest without a display has none.
func (h *Hangs) screenshot(ctx context.Context, g running.Guest) string {
	picture, err := h.Libvirt.Screenshot(ctx, g.UUID)
	path := filepath.Join(model.DirScreenshots.Path(h.Ports().StateDir), filepath.Base(g.Name+backupdir.ScreenshotSuffix(picture)))
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(path, picture, 0o600)
	}
	if err != nil {
		h.Log.Info("cannot capture the screen of a hung guest", "guest", g.Name, "err", err)
		return ""
	}
	return path
}

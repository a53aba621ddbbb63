// Package discards removes from registered guests the discard settings with which the QEMU of a host can corrupt data, and finds
// the guests that still have them. Package definition has the rules.
package discards

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
)

const (
	// Pause separates the passes that find nothing to do. They share the list of live hosts with the sources of alarms, which have
	// the same period, and ask the hosts once an hour.
	Pause = 30 * time.Second
	// Settle is how long a definition must have been unchanged, so that a series of edits with virsh can end.
	Settle = 3 * time.Second
	// stagger separates the turns of two hosts at a guest that runs nowhere.
	stagger = 40 * time.Second
	// retryPause follows a failed attempt. It doubles up to maxRetryPause.
	retryPause    = 15 * time.Second
	maxRetryPause = time.Hour
)

// Registry is the part of guestsync.Registry that this package uses.
type Registry interface {
	Entries() []registration.Entry
	Registered(guest string) bool
	Refresh(ctx context.Context, guest string) error
}

// Ports reach the guests of this host and their definitions.
type Ports struct {
	Local    lookup.Host
	Registry Registry
	Editor   definition.Editor
	QEMUs    placement.QEMUSurvey
	Commands func() *command.Manager
	Now      func() time.Time
	// MetadataDir is libvirt's, with snapshot/GUEST.
	MetadataDir string
}

// Host is what the parts of this package need.
type Host struct {
	Ports     func() Ports
	LiveHosts func(context.Context) ([]string, error) // from a cache
}

// qemus returns recent answers of the hosts, and the live ones.
func (h Host) qemus(ctx context.Context) (_ platform.HostQEMUs, live []string) {
	live, err := h.LiveHosts(ctx)
	tolerate.Log(ctx, "list the hosts", err) // the known ones are enough
	return h.Ports().QEMUs.Refresh(ctx, live), live
}

// Remover corrects the records of registered guests, whether an earlier release, another host or virsh has added a setting.
// Only one goroutine may use it.
type Remover struct {
	Host
	Uptime func() time.Duration
	// Event records a change to a guest.
	Event func(guest, text string)

	guests map[string]finding // by UUID
}

// finding is the result for one definition and one risk.
type finding struct {
	digest string
	risk   platform.DiscardRisk

	harmful bool
	since   time.Duration // uptime of the finding, or of the last failed attempt
	backoff time.Duration
}

// Pass corrects the guests for which it is this host's turn, and returns the time until the next pass.
func (r *Remover) Pass(ctx context.Context) time.Duration {
	next := Pause
	p := r.Ports()
	entries := slices.DeleteFunc(p.Registry.Entries(), func(e registration.Entry) bool {
		return e.Guest == nil || !domainedit.MayBeRisky([]byte(e.Guest.Definition.XML), platform.UnmapRisk)
	})
	earlier := r.guests
	r.guests = map[string]finding{}
	if len(entries) == 0 {
		return task.UntilTick(ctx, Pause)
	}

	all, live := r.qemus(ctx)
	for _, entry := range entries {
		found := r.examine(ctx, entry, p.Editor.MayRun(entry.UUID, all).KnownRisk(), earlier[entry.UUID])
		wait, mayAct := turn(entry, p.Local.Name, live)
		left := found.since + wait + found.backoff - r.Uptime()
		switch {
		case !found.harmful || !mayAct:
		case left > 0:
			next = min(next, left)
		case !p.Commands().WorksOn(ctx, model.VolumeID{LV: entry.UUID}):
			tolerate.Log(ctx, "remove the discard settings of a guest", r.remove(view.New(ctx), p, entry))
			found.since = r.Uptime() // after a success, the next pass sees another definition
			found.backoff = min(max(2*found.backoff, retryPause), maxRetryPause)
		}
		r.guests[entry.UUID] = found
	}
	return min(next, task.UntilTick(ctx, Pause))
}

func (r *Remover) examine(ctx context.Context, entry registration.Entry, risk platform.DiscardRisk, earlier finding) finding {
	stored := entry.Guest.Definition
	if earlier.digest == stored.Digest && earlier.risk == risk {
		return earlier
	}
	targets, err := domainedit.RiskyDiscards([]byte(stored.XML), risk)
	tolerate.Log(ctx, "read the definition of a guest", err) // it cannot start either
	return finding{digest: stored.Digest, risk: risk, harmful: len(targets) > 0, since: r.Uptime()}
}

// turn returns how long a host waits before it corrects a guest. Only the host of a running guest can write its record. For any
// other guest, the host of the last edit comes first, because the next one is most likely made there. The others follow, in case it
// has an earlier release.
func turn(entry registration.Entry, self string, live []string) (wait time.Duration, mayAct bool) {
	hasOpenEdits := len(entry.Guest.Conflicts) > 0 || len(entry.Volume.TagsWith(model.TagEdited)) > 0
	if entry.Err != nil || hasOpenEdits {
		return 0, false
	}
	if runner := entry.Guest.Run.RunsOn(); runner == self || slices.Contains(live, runner) {
		return Settle, runner == self
	}
	if entry.Guest.Definition.Host == self {
		return Settle, true
	}
	rank := slices.Index(slices.Sorted(slices.Values(live)), self)
	return time.Duration(max(rank, 0)+1) * stagger, true
}

func (r *Remover) remove(ctx context.Context, p Ports, entry registration.Entry) error {
	if err := p.Registry.Refresh(ctx, entry.UUID); err != nil { // an edit on this host must be stored first
		return err
	}
	reporting := api.WithWarnings(ctx, func(w api.Warning) { r.Event(entry.Name, w.Message) })
	return p.Editor.Edit(reporting, definition.NoCommand, definition.Guest{Name: entry.Name, UUID: entry.UUID}, definition.SafeDiscards())
}

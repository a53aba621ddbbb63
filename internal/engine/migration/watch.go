package migration

import (
	"context"
	"errors"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/libvirt/running"
)

const (
	// SilenceLimit is how long a migration may transfer nothing before it is aborted.
	SilenceLimit = 150 * time.Second
	// commandsLead lets a command be the first to abort its own migration, so that its result has the reason.
	commandsLead = 8 * time.Second
	// watchPause is the time between two looks at a migration.
	watchPause = 2 * time.Second
)

// Flow follows the bytes that a migration has sent.
type Flow struct {
	Sent   int64         `json:"sent"`
	SentAt time.Duration `json:"sent_at"` // when Sent last changed, since the start
}

// Silence adds an observation, and returns for how long nothing has been sent.
func (f *Flow) Silence(sent int64, at time.Duration) time.Duration {
	if sent != f.Sent {
		f.Sent = sent
		f.SentAt = at
	}
	return at - f.SentAt
}

// watch follows the migration of a hold in the background, whoever has begun it, unless that is being done already.
func (mo *Monitor) watch(ctx context.Context, h model.Hold, follow func(context.Context, model.Hold)) {
	key := h.Owner + " " + h.Grant.ID
	if _, isWatched := mo.watched.LoadOrStore(key, true); isWatched {
		return
	}
	mo.background.Go(func() {
		defer mo.watched.Delete(key)
		follow(mo.Branch(ctx, "watches "+h.Owner), h)
	})
}

// followDeparture aborts a migration that stays silent, and completes an abort that a silent network blocks. It returns when the
// job has ended.
func (mo *Monitor) followDeparture(ctx context.Context, h model.Hold) {
	var flow Flow
	var cause string // of the abort, once it has begun
	began := mo.Uptime()
	for mo.Sleep(ctx, watchPause) == nil && mo.isUnderWay(h) {
		g, stage, err := mo.outgoing(h.Owner)
		switch {
		case err != nil: // the pass reports it
			continue
		case !handoff.Granted(h.Grant, g.Job) || stage == SwitchedOver:
			return
		case stage == Preparing: // the hooks have their own deadlines
			began = mo.Uptime()
			continue
		case cause != "":
			tolerate.Log(ctx, "abort a migration", mo.AbortMigration(ctx, h.Owner))
			continue
		}

		cause = mo.causeToAbort(ctx, g, &flow, mo.Uptime()-began)
		if cause != "" {
			tolerate.Log(ctx, "abort a migration", mo.abortRecorded(ctx, h, cause))
		}
	}
}

// isUnderWay reports whether the guest of a hold still has one for the same migration.
func (mo *Monitor) isUnderWay(h model.Hold) bool {
	return len(mo.Holds.Where(func(now model.Hold) bool {
		return now.Owner == h.Owner && now.Phase == h.Phase && now.Grant == h.Grant
	})) > 0
}

// causeToAbort returns "" for a migration that may continue, and for one about which libvirt does not answer.
func (mo *Monitor) causeToAbort(ctx context.Context, g running.Guest, flow *Flow, elapsed time.Duration) string {
	const blockedAbort = "its abort is waiting for the network"
	sent, givenUp, err := mo.Libvirt.MigrationProgress(ctx, g.UUID)
	if errors.Is(err, context.DeadlineExceeded) {
		mo.UnblockMigration(ctx, g.UUID)
	}
	if err != nil {
		return ""
	}
	silence := flow.Silence(sent, elapsed)
	switch {
	case silence < watchPause:
		return ""
	case givenUp:
		return blockedAbort
	case silence >= SilenceLimit+commandsLead:
		return "no data was transferred for " + silence.Round(time.Second).String()
	case sent == 0 && silence < 3*watchPause: // QEMU is connecting, and a query would taint the guest
		return ""
	}

	status, err := mo.Libvirt.MigrationStatus(ctx, g.UUID) // libvirt reports a job that QEMU is cancelling as active
	if err == nil && status == "cancelling" {
		return blockedAbort
	}
	return ""
}

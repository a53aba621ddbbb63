package guestsync

import (
	"time"

	"virtlvm/internal/cluster/record/registration"
)

// leaving announces that virtlvm itself ends a run, so that the guest is started again.
type leaving struct {
	Serial uint64 `json:"serial"`
	Reason string `json:"reason"`
	// Until keeps a forgotten announcement from turning a later, deliberate stop into a restart.
	Until time.Duration `json:"until"` // uptime
}

// explain replaces libvirt's reason for the end of a run. l may be nil.
func (l *leaving) explain(e *runEnd, uptime time.Duration) {
	if l != nil && l.Serial == e.Serial && uptime < l.Until && (e.Reason == registration.EndShutdown || e.Reason == "destroyed") {
		e.Reason = l.Reason
	}
}

// BeginLeaving announces that a stop of the guest on this host within a period is not deliberate, but has the given reason.
func (r *Registry) BeginLeaving(uuid, reason string, within time.Duration) error {
	if r.notes.get(uuid).VG == "" {
		return inUse("it is not registered")
	}
	return r.notes.update(uuid, func(n *note) { n.Leaving = &leaving{n.Serial, reason, r.engine.Uptime() + within} })
}

// CancelLeaving undoes BeginLeaving, if that had the given reason or the reason is empty.
func (r *Registry) CancelLeaving(uuid, reason string) {
	r.logFailure(uuid, r.notes.update(uuid, func(n *note) {
		if n.Leaving != nil && (reason == "" || n.Leaving.Reason == reason) {
			n.Leaving = nil
		}
	}))
}

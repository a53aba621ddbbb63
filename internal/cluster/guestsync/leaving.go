package guestsync

import (
	"time"
)

// leaving announces that virtlvm itself ends a run, so that the guest is started again.
type leaving struct {
	Serial uint64 `json:"serial"`
	Reason string `json:"reason"`
	// Until keeps a forgotten announcement from turning a later, deliberate stop into a restart.
	Until time.Duration `json:"until"` // uptime
}

// explain replaces libvirt's reason for the end of a run, if the announcement applies to it. l may be nil.
func (l *leaving) explain(ended *runEnd, uptime time.Duration) {
	applies := l != nil && l.Serial == ended.Serial && uptime < l.Until
	if applies && isPowerOff(ended.Reason) {
		ended.Reason = l.Reason
	}
}

// BeginLeaving announces that a stop of the guest on this host within a period is not deliberate, but has the given reason.
func (r *Registry) BeginLeaving(uuid, reason string, within time.Duration) error {
	if !r.notes.has(uuid) {
		return inUse("it is not registered")
	}
	return r.notes.update(uuid, func(n *note) {
		n.Leaving = &leaving{Serial: n.Serial, Reason: reason, Until: r.engine.Uptime() + within}
	})
}

// CancelLeaving undoes BeginLeaving, if that had the given reason or the reason is empty.
func (r *Registry) CancelLeaving(uuid, reason string) {
	err := r.notes.update(uuid, func(n *note) {
		if n.Leaving == nil {
			return
		}
		if reason == "" || n.Leaving.Reason == reason {
			n.Leaving = nil
		}
	})
	r.logFailure(uuid, err)
}

package alarms

import (
	"context"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/peer/hosts"
)

// drainState is what a host says about its own drain.
type drainState struct {
	Drained bool `json:"drained,omitempty"`
	// Empty is set if a drained host runs no guest, so that its reboot affects none.
	Empty bool `json:"empty,omitempty"`
}

// AnnounceDrain tells the other hosts whether this one is drained. Without a notification target, they might not ask before it reboots.
func (s *Service) AnnounceDrain(ctx context.Context) {
	const patience = 3 * time.Second
	o := s.reporter.get(ctx, true)
	missing := hosts.Tell(ctx, atOnce(s.otherHosts(o)).Within(patience), func(ctx context.Context, host string) error {
		_, err := s.call(ctx, host, request{Drain: &o.drainState})
		return err
	})
	missing.Log(ctx, "tell a host about a drain") // its next survey asks
}

// WasDrained reports whether another host was drained when it last answered.
func (s *Service) WasDrained(host string) bool {
	st, _ := s.store.read() //nolint:errcheck // an unreadable file is an alarm
	return st.Hosts[host].Drained
}

// afterAnswer returns what is known of a host that has answered. A drain counts until the host has settled after its reboot.
func (h knownHost) afterAnswer(r report) knownHost {
	if h.Drained && !r.Drained && !r.Settled {
		return h
	}
	next := knownHost{drainState: r.drainState}
	if !r.Settled {
		next.Away = h.Away
	}
	return next
}

// afterAbsence returns what is known of a host that is in trouble.
func (h knownHost) afterAbsence(now time.Time) knownHost {
	if h.Drained && h.Away.IsZero() {
		h.Away = now
	}
	return h
}

// softened lowers the alarms that the planned reboot of an empty host causes to warnings, for as long as they are not announced.
func (f findings) softened(a api.Alarm) api.Alarm {
	parts := strings.Split(a.Key, "/")
	if len(parts) < 2 || !alarm.Is(a, func(t *alarm.Type) bool { return t.Reboot }) {
		return a
	}
	host := f.hosts[parts[1]]
	if !host.Drained || host.Away.IsZero() {
		return a
	}
	a.Title += " (it is drained)"
	if host.Empty && f.began.Sub(host.Away) < holdDrained {
		a.Severity = api.SeverityWarning
		restore := api.Advise("virtlvm host restore %s", parts[1])
		a.Remedy = "when it is back, run " + restore.String()
		a.Remedies = api.RemediesIn(alarm.Text(a), a.Remedies, []api.Remedy{restore})
	}
	return a
}

package notify

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

// Types of a Message.
const (
	TypeEvents    = "events"
	TypeHeartbeat = "heartbeat"
	TypeTest      = "test"
)

// Types of an Event.
const (
	Raised    = "raised"
	Cleared   = "cleared"
	Restarted = "restarted"
)

// maxSubject is the length of a subject's first event, in characters.
const maxSubject = 120

// Event is the start or end of an alarm, or the automatic restart of a guest.
type Event struct {
	ID    string     `json:"id"` // the same if a delivery is repeated
	Type  string     `json:"type"`
	Time  time.Time  `json:"time"`
	Alarm *api.Alarm `json:"alarm,omitempty"`
	Guest string     `json:"guest,omitempty"`
	Host  string     `json:"host"` // the host that noticed it, or restarted the guest
	Text  string     `json:"text"`
}

// Message is what one delivery carries.
type Message struct {
	Type   string    `json:"type"`
	Sender string    `json:"sender"`
	Time   time.Time `json:"time"`
	Active int       `json:"active"` // number of alarms that have been raised and not cleared
	Events []Event   `json:"events"` // oldest first
}

// Describe returns the text of the event that raises or clears an alarm.
func Describe(eventType string, a api.Alarm) string {
	where := ""
	if len(a.Hosts) > 0 {
		where = " (" + strings.Join(a.Hosts, ", ") + ")"
	}
	if eventType == Cleared {
		return "CLEARED" + where + ": " + a.Title
	}
	return strings.ToUpper(a.Severity) + where + ": " + alarm.Text(a)
}

// Subject summarizes a message in one line, by its most urgent event.
func (m Message) Subject() string {
	switch {
	case m.Type == TypeTest:
		return "[virtlvm] Test message from " + m.Sender
	case len(m.Events) == 0:
		return fmt.Sprintf("[virtlvm] Heartbeat from %s; active alarms: %d", m.Sender, m.Active)
	}
	first, _, _ := strings.Cut(printable(slices.MaxFunc(m.Events, func(a, b Event) int { return a.urgency() - b.urgency() }).Text), "; ")
	if runes := []rune(first); len(runes) > maxSubject {
		first = string(runes[:maxSubject]) + "..."
	}
	if len(m.Events) > 1 {
		first += fmt.Sprintf(" (and %d more)", len(m.Events)-1)
	}
	return "[virtlvm] " + first
}

func (e Event) urgency() int {
	switch {
	case e.Type == Cleared:
		return 0
	case e.Alarm != nil && e.Alarm.Severity == api.SeverityCritical:
		return 2
	}
	return 1
}

// Body returns a message as plain text.
func (m Message) Body() string {
	var b strings.Builder
	if len(m.Events) == 0 {
		b.WriteString(m.Subject() + "\n\n")
	}
	for _, e := range m.Events {
		fmt.Fprintf(&b, "%s UTC %s\n", e.Time.UTC().Format(time.DateTime), printable(e.Text))
		if e.Alarm != nil {
			fmt.Fprintf(&b, "Key: %s\n", printable(e.Alarm.Key))
		}
		b.WriteString("\n")
	}
	fmt.Fprintf(&b, "Sent by %s. Active alarms: %d; see 'virtlvm alarm list'.\n", m.Sender, m.Active)
	return b.String()
}

// printable replaces line breaks and other control characters, with which a guest's name could forge a header or event.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, s)
}

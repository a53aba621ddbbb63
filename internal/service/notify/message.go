package notify

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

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
	Moved     = "moved" // by a live migration
)

// maxSubject is the length of a subject's first event, in characters.
const maxSubject = 120

// Event is the start or end of an alarm, or the automatic restart or migration of a guest.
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

// headline is the text of an event without the remedy of its alarm, and with the detail only if that lists causes.
func (e Event) headline() string {
	if e.Alarm == nil {
		return e.Text
	}
	brief := *e.Alarm
	brief.Remedy = ""
	if brief.Causes == nil {
		brief.Detail = ""
	}
	return Describe(e.Type, brief)
}

// Subject summarizes a message in one line, by its most urgent event.
func (m Message) Subject() string {
	switch {
	case m.Type == TypeTest:
		return "[virtlvm] Test message from " + m.Sender
	case len(m.Events) == 0:
		return fmt.Sprintf("[virtlvm] Heartbeat from %s; active alarms: %d", m.Sender, m.Active)
	}
	first := printable(slices.MaxFunc(m.Events, func(a, b Event) int { return a.urgency() - b.urgency() }).headline())
	if runes := []rune(first); len(runes) > maxSubject {
		first = string(runes[:maxSubject]) + "..."
	}
	if len(m.Events) > 1 {
		first += fmt.Sprintf(" (and %d more)", len(m.Events)-1)
	}
	return "[virtlvm] " + first
}

// urgency is that of the most urgent event. A test is as urgent as a warning.
func (m Message) urgency() (most int) {
	if m.Type == TypeTest {
		return 1
	}
	for _, e := range m.Events {
		most = max(most, e.urgency())
	}
	return most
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

// fitted returns the escaped Body in at most limit bytes. It omits the least urgent events first, and says so.
func (m Message) fitted(limit int, escape func(string) string) string {
	const shortest = 300 // characters of an event, which any limit holds after their escaping
	all := len(m.Events)
	m.Events = slices.Clone(m.Events)
	for note := ""; ; note = fmt.Sprintf("Events that do not fit in this message: %d\n", all-len(m.Events)) {
		if text := escape(m.Body()) + note; len(text) <= limit || len(m.Events) == 0 {
			return text
		}
		if first := m.Events[0].Text; len(m.Events) == 1 && utf8.RuneCountInString(first) > shortest {
			m.Events[0].Text = fmt.Sprintf("%.*s...", shortest-3, first)
			continue
		}
		least := 0
		for i, e := range m.Events {
			if e.urgency() <= m.Events[least].urgency() {
				least = i
			}
		}
		m.Events = slices.Delete(m.Events, least, least+1)
	}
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

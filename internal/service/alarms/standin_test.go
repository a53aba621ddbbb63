package alarms

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestAlarmThatTheSenderCannotFetchIsSentOnce(t *testing.T) {
	cuts := map[string]func(from, to string) bool{
		"one way":               func(from, to string) bool { return from+to == "ac" },
		"both ways":             func(from, to string) bool { return from+to == "ac" || from+to == "ca" },
		"nobody can call it":    func(_, to string) bool { return to == "c" },
		"the sender calls none": func(from, _ string) bool { return from == "a" },
	}
	for name, cut := range cuts {
		simulate(t, name, func(t *testing.T, w *world) {
			sent := func(within time.Duration, event string) int {
				time.Sleep(within)
				return strings.Count(strings.Join(w.take("ops"), "\n"), event)
			}
			w.set("ops")
			w.with(func() { w.cut = cut })
			w.raise("c", "guest/vm1")
			assert.Equal(t, 1, sent(limit+2*Interval, "raised guest/vm1"))
			assert.Zero(t, sent(5*limit, "guest/vm1"))
			w.raise("c")
			assert.Equal(t, 1, sent(2*limit, "cleared guest/vm1"))
		})
	}
}

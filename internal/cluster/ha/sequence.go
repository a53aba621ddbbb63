package ha

import (
	"math"
	"time"
)

const (
	// patience is how long lower priorities wait for guests that make no progress. It exceeds sanlock's default expiry.
	patience = 3 * time.Minute
	// briefPatience applies instead to a guest that is due, and that this host cannot run. By then, every host that can has had its
	// turn, even if the guest overcommits it.
	briefPatience = time.Minute
	// flapping is the number of recent restarts from which nothing waits for a guest.
	flapping = 3
)

// sequence holds restarts back until the guests of higher priority run, on whichever host. It times them by this host's
// own observations, because clocks are unreliable after a power failure.
type sequence struct{ seen map[string]sighting }

type sighting struct {
	serial  uint64
	stage   stage
	since   time.Duration // uptime
	until   time.Duration // end of its delay
	heldAt  time.Duration // when it last waited for a higher priority
	skipped bool
}

// lowest returns the lowest priority that may start now. isForOthers selects the guests to which briefPatience applies.
func (s *sequence) lowest(guests []guest, now time.Duration, isForOthers func(guest) bool) int {
	seen, progress := map[string]sighting{}, map[int]time.Duration{}
	var tracked []guest
	for _, g := range guests {
		run, stage, last := &g.Guest.Run, g.stage(), s.seen[g.UUID]
		n := len(run.Attempts)
		if stage == down || stage == up && n == 0 && last.until <= now || n >= flapping || n > 0 && run.Attempts[n-1].Error != "" {
			continue
		}
		if last.serial != run.Serial || last.stage != stage {
			last = sighting{serial: run.Serial, stage: stage, since: now}
			if stage == up {
				last.until = now + time.Duration(g.Guest.HA.Delay)*time.Second
			}
		}
		tracked = append(tracked, g)
		seen[g.UUID], progress[g.Guest.HA.Priority] = last, max(progress[g.Guest.HA.Priority], last.since, last.until)
	}
	s.seen = seen
	lowest := math.MinInt
	for _, g := range byPriority(tracked) {
		last := seen[g.UUID]
		if lowest > g.Guest.HA.Priority {
			last.heldAt = now
			seen[g.UUID] = last
		}
		limit := patience
		if last.stage == due && now-last.heldAt > briefPatience && isForOthers(g) {
			limit = briefPatience
		}
		stalled := true
		for priority, at := range progress {
			stalled = stalled && (priority < g.Guest.HA.Priority || now-at > limit)
		}
		if stalled && !last.skipped && last.stage != up { // the next priority gets its own time
			last.skipped, last.since, progress[g.Guest.HA.Priority-1] = true, now, now
			seen[g.UUID] = last
		}
		if now < last.until || last.stage != up && !last.skipped && len(g.candidates()) > 0 {
			lowest = max(lowest, g.Guest.HA.Priority)
		}
	}
	return lowest
}

package command

import (
	"math"
	"time"

	"virtlvm/internal/base/model"
)

const (
	warmUp    = 5 * time.Second  // of a phase, before the time left is estimated
	smoothing = 20 * time.Second // the least time over which the rate is averaged
	idleAfter = 30 * time.Second // without progress, the time left becomes unknown
)

// estimator turns the samples of one command into progress that can be believed. Within a phase, the percentage never
// falls, the total never shrinks, and the time left is smoothed, or omitted while it is unknown.
type estimator struct {
	shown model.Progress
	began time.Time     // of the phase's first sample with a total
	first float64       // the fraction at that time
	raw   float64       // the fraction of the last sample, which can be less than the one shown
	rate  float64       // fraction per second
	gap   time.Duration // between the last two changes; qemu-img reports only whole percents
}

func fraction(p model.Progress) float64 {
	if p.Total <= 0 {
		return 0
	}
	return min(max(float64(p.Done)/float64(p.Total), 0), 1)
}

// add takes a sample and returns what to show. A speed in the sample is that of the transfer, which skips empty areas,
// so it is shown but predicts nothing.
func (e *estimator) add(p model.Progress, now time.Time) model.Progress {
	now = now.Round(time.Millisecond)
	if p.Phase != e.shown.Phase || e.shown.Moved.IsZero() {
		*e = estimator{shown: model.Progress{Phase: p.Phase, Moved: now}}
	}
	last := e.shown
	part := max(fraction(p), fraction(last))
	advanced := fraction(p) > e.raw
	e.raw = fraction(p)
	if total := max(p.Total, last.Total); total > 0 && (total != p.Total || part != fraction(p)) {
		p.Done = max(last.Done, int64(math.Ceil(part*float64(total))))
		p.Total = total
	}
	p.At = now
	p.Moved = last.Moved
	switch {
	case p.Total == 0:
		p.Moved = now // nothing is measured, so nothing can stall
	case e.began.IsZero():
		e.began = now
		e.first = part
		p.Moved = now
	case advanced && now.After(last.Moved):
		e.measure(part-fraction(last), now.Sub(last.Moved), now.Sub(e.began))
		p.Moved = now
	}
	if now.Sub(p.Moved) < max(idleAfter, 3*e.gap) && e.rate > 0 {
		if p.Speed == 0 {
			p.Speed = int64(e.rate * float64(p.Total))
		}
		const enough = 0.02 // of the phase
		if now.Sub(e.began) >= warmUp && part-e.first >= enough {
			p.Left = int64(math.Ceil((1 - part) / e.rate))
		}
	}
	e.shown = p
	return p
}

// measure averages the rate over the whole phase at first, and later over its last quarter.
func (e *estimator) measure(gained float64, took, age time.Duration) {
	window := min(age, max(smoothing, age/4, took))
	e.rate += (gained/took.Seconds() - e.rate) * took.Seconds() / window.Seconds()
	e.gap = took
}

package vgread

import "time"

// maxAnomalies bounds the memory for names of VGs that do not exist.
const maxAnomalies = 1000

// anomaly is a state of a VG that identifies no version.
type anomaly struct {
	state Version // the digest of its heads
	cause error
}

func (a *anomaly) Error() string { return a.cause.Error() }
func (a *anomaly) Unwrap() error { return a.cause }

// noticed is the last unexpected state of a VG or a device.
type noticed struct {
	state string
	// generation is that of the first binding that began after the state was read.
	generation uint64
}

// rebindsFor decides whether an unexpected state of a subject, a VG or a device, can be due to an outdated binding. If so, it
// requests a new one. A binding that began after the same state was read is not outdated, so a lasting fault runs pvs only
// once in each interval.
func (r *Reader) rebindsFor(b *binding, subject, state string, interval time.Duration) bool {
	age := r.Uptime() - b.uptime
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.binding != b {
		return true
	}
	last, isKnown := r.anomalies[subject]
	if !isKnown || last.state != state {
		if len(r.anomalies) >= maxAnomalies {
			clear(r.anomalies)
		}
		r.generation++
		r.anomalies[subject] = noticed{state, r.generation}
		return true
	}
	if b.generation >= last.generation && age < interval {
		return false
	}
	if b.generation == r.generation { // otherwise, another caller has already requested it
		r.generation++
	}
	return true
}

func (r *Reader) forgetAnomaly(subject string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.anomalies, subject)
}

package lifecycle

import (
	"maps"
	"sync"
	"time"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// jobAlarmLifetime is how long `virtlvm status` reports an unsafe block job as a problem.
const jobAlarmLifetime = 24 * time.Hour

// guestJob identifies a block job or backup on this host.
type guestJob struct {
	uuid string
	domain.Job
}

// jobTracker records which block jobs have been verified, are being cancelled or have raised an alarm.
type jobTracker struct {
	mu         sync.Mutex
	verified   map[string]string // by guest UUID: the disksKey that was found safe, or ""
	cancelling map[guestJob]bool
	alarms     map[string]time.Time // by problem topic
}

func newJobTracker() *jobTracker {
	return &jobTracker{verified: map[string]string{}, cancelling: map[guestJob]bool{}, alarms: map[string]time.Time{}}
}

// due reports whether a guest has unverified jobs, or had jobs whose locks may still have to be released.
func (t *jobTracker) due(uuid, key string, hasJobs bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	last, tracked := t.verified[uuid]
	areVerified := hasJobs && last == key
	hasHadNone := !hasJobs && !tracked
	if areVerified || hasHadNone {
		return false
	}
	t.verified[uuid] = ""
	return true
}

func (t *jobTracker) setVerified(uuid, key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.verified[uuid] = key
}

func (t *jobTracker) forget(uuid string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.verified, uuid)
}

func (t *jobTracker) isCancelling(job guestJob) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cancelling[job]
}

// beginCancel marks a job as being cancelled until done is called.
func (t *jobTracker) beginCancel(job guestJob) (done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancelling[job] = true
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.cancelling, job)
	}
}

// raise starts or renews an alarm and reports whether it is new.
func (t *jobTracker) raise(topic string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, active := t.alarms[topic]
	t.alarms[topic] = now
	return !active
}

// prune drops guests that have stopped and returns the topics of the alarms that have expired.
func (t *jobTracker) prune(guests map[string]running.Guest, now time.Time) (expired []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.verified, func(uuid, _ string) bool { return guests[uuid].Alive != running.Alive })
	for topic, raised := range t.alarms {
		if now.Sub(raised) >= jobAlarmLifetime {
			delete(t.alarms, topic)
			expired = append(expired, topic)
		}
	}
	return expired
}

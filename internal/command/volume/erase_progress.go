package volume

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/engine/activation"
)

func (k volumeErase) Status(ctx context.Context, c command.Command, p erasePlan) (command.Status, error) {
	if !p.Zero {
		return command.Status{Where: command.Ended}, nil
	}
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	if s.Where == command.Running {
		s.Progress = model.Progress{Done: k.reached(c.Key, p), Total: p.Size, Phase: "zeroing"}
		if s.Progress.Done == p.Size && p.Discard {
			s.Progress.Phase = "discarding"
		}
		if offset, checking := k.checking(c.Key); checking {
			s.Progress = model.Progress{Done: offset, Total: p.Size, Phase: phaseChecking}
		}
	}
	return s, nil
}

// phaseChecking is the phase in which a resumed erasure reads the part that was zeroed.
const phaseChecking = "checking"

func (k volumeErase) checking(key string) (offset int64, checking bool) {
	out, _, err := k.Jobs.Output(key)
	if err != nil {
		return 0, false
	}
	return step.Checking(out)
}

// reached returns the last offset that the job has reported.
func (k volumeErase) reached(key string, p erasePlan) int64 {
	out, _, err := k.Jobs.Output(key)
	if err != nil {
		return p.From
	}
	return max(p.From, step.LastOffset(out, p.Size))
}

// zeroedTo returns the offset that an earlier erase has reached. It is valid only while that command's incomplete tag
// is the only one.
func zeroedTo(v model.Volume) (from int64, incomplete bool) {
	var keys []string
	for _, tag := range v.Tags {
		if key, ok := strings.CutPrefix(tag, model.TagIncomplete); ok {
			keys = append(keys, key)
		}
	}
	if len(keys) != 1 {
		return 0, len(keys) > 0
	}
	for _, tag := range v.Tags {
		if text, ok := strings.CutPrefix(tag, model.TagErased+keys[0]+":"); ok {
			if n, err := strconv.ParseInt(text, 10, 64); err == nil && n > from && n <= v.Size {
				from = n
			}
		}
	}
	return from, true
}

// mark tags the volume as incomplete and records the offset reached.
func (k volumeErase) mark(ctx context.Context, key string, v model.Volume, at int64) error {
	add := []string{model.TagIncomplete + key, fmt.Sprintf("%s%s:%d", model.TagErased, key, at)}
	return k.Engine.Retag(ctx, activation.Work{Key: key}, v, add, deps.EraseTags(v, add...))
}

// Tend implements command.Tender. It periodically records the offset in a tag.
func (k volumeErase) Tend(ctx context.Context, c command.Command, s command.Status) error {
	if s.Progress.Phase == phaseChecking || !k.marks.due(c.Key, s.Progress.Done, k.Now()) {
		return nil
	}
	var p erasePlan
	if err := deps.DecodePlan(c, &p); err != nil {
		return err
	}
	v, err := k.Engine.Lookup(ctx, p.Volume)
	if err != nil {
		return err
	}
	if v.ID != p.ID || !v.HasTag(model.TagIncomplete+c.Key) {
		return nil // Finish tells
	}
	if err := k.mark(ctx, c.Key, v, s.Progress.Done); err != nil {
		return err
	}
	k.marks.written(c.Key, s.Progress.Done, k.Now())
	return nil
}

// markPause is the minimum interval between offset tags, each of which takes the cluster-wide VG lock.
const markPause = 30 * time.Second

// marks rate-limits offset tags. After a restart, the first one is written immediately.
type marks struct {
	mu   sync.Mutex
	last map[string]lastMark // by the command's key
}

type lastMark struct {
	when time.Time
	at   int64
}

func newMarks() *marks { return &marks{last: map[string]lastMark{}} }

func (m *marks) due(key string, at int64, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	l, known := m.last[key]
	return !known || at > l.at && now.Sub(l.when) >= markPause
}

func (m *marks) written(key string, at int64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last[key] = lastMark{now, at}
}

func (m *marks) forget(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.last, key)
}

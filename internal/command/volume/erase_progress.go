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
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/engine/activation"
)

// phaseChecking is the phase in which a resumed erase reads the part that was zeroed.
const phaseChecking = "checking"

func (k volumeErase) status(ctx context.Context, r *eraseRun) (command.Status, error) {
	status, _ := kind.JobStatus(ctx, k.Jobs, r.Key)
	if status.State == command.Running {
		status.Progress = k.progress(r.Key, r.Plan)
	}
	return status, nil
}

// progress returns the progress of the running job with a key.
func (k volumeErase) progress(key string, plan erasePlan) model.Progress {
	zeroed := k.reportedOffset(key, plan)
	if checked, checking := k.checkedOffset(key); checking {
		return model.Progress{Done: checked, Total: plan.Size, Phase: phaseChecking}
	}
	if zeroed == plan.Size && plan.Discard {
		return model.Progress{Done: zeroed, Total: plan.Size, Phase: "discarding"}
	}
	return model.Progress{Done: zeroed, Total: plan.Size, Phase: "zeroing"}
}

// checkedOffset reports whether the job is in phaseChecking, and how far it has read.
func (k volumeErase) checkedOffset(key string) (offset int64, checking bool) {
	output, _, err := k.Jobs.Output(key)
	if err != nil {
		return 0, false
	}
	return step.Checking(output)
}

// reportedOffset returns the last offset up to which the job has reported zeros, or else the one at which it began.
func (k volumeErase) reportedOffset(key string, plan erasePlan) int64 {
	output, _, err := k.Jobs.Output(key)
	if err != nil {
		return plan.From
	}
	return max(plan.From, step.LastOffset(output, plan.Size))
}

// zeroedTo returns the offset that an erase has recorded in the tags of a volume, and whether the volume is incomplete.
// The offset counts only while the incomplete tag of that erase is the only one.
func zeroedTo(volume model.Volume) (offset int64, incomplete bool) {
	var keys []string
	for _, tag := range volume.Tags {
		if key, found := strings.CutPrefix(tag, model.TagIncomplete); found {
			keys = append(keys, key)
		}
	}
	if len(keys) != 1 {
		return 0, len(keys) > 0
	}

	for _, tag := range volume.Tags {
		text, found := strings.CutPrefix(tag, model.TagErased+keys[0]+":")
		if !found {
			continue
		}
		recorded, err := strconv.ParseInt(text, 10, 64)
		if err == nil && recorded <= volume.Size {
			offset = max(offset, recorded)
		}
	}
	return offset, true
}

// mark tags the volume as incomplete and records the offset reached. It replaces all earlier tags of these two kinds.
func (k volumeErase) mark(ctx context.Context, key string, volume model.Volume, offset int64) error {
	add := []string{model.TagIncomplete + key, fmt.Sprintf("%s%s:%d", model.TagErased, key, offset)}
	return k.Engine.Retag(ctx, activation.Owner{Key: key}, volume, add, managedlv.EraseTags(volume, add...))
}

// recordOffset periodically records the offset in a tag.
func (k volumeErase) recordOffset(ctx context.Context, r *eraseRun) error {
	offset := r.Status.Progress.Done
	if r.Status.Progress.Phase == phaseChecking || !k.marks.due(r.Key, offset, k.Now()) {
		return nil
	}

	volume, err := k.Engine.Lookup(ctx, r.Plan.Volume)
	if err != nil {
		return err
	}
	if volume.ID != r.Plan.ID || !volume.HasTag(model.TagIncomplete+r.Key) {
		return nil // Finish deals with the change
	}

	if err := k.mark(ctx, r.Key, volume, offset); err != nil {
		return err
	}
	k.marks.written(r.Key, offset, k.Now())
	return nil
}

// markPause is the minimum interval between offset tags, each of which takes the cluster-wide VG lock.
const markPause = 30 * time.Second

// markTimer limits the rate of offset tags. After a restart, the first one is written immediately.
type markTimer struct {
	mu   sync.Mutex
	last map[string]lastMark // by the command's key
}

// lastMark is the offset tag that a command has written most recently.
type lastMark struct {
	when   time.Time
	offset int64
}

func newMarkTimer() *markTimer { return &markTimer{last: map[string]lastMark{}} }

// due reports whether the command with a key should record an offset now.
func (m *markTimer) due(key string, offset int64, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	last, known := m.last[key]
	if !known {
		return true
	}
	return offset > last.offset && now.Sub(last.when) >= markPause
}

func (m *markTimer) written(key string, offset int64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last[key] = lastMark{when: now, offset: offset}
}

func (m *markTimer) forget(key string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.last, key)
}

package volume

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
)

// volumeErase implements volume.erase and volume.delete. A job zeroes the volume under an exclusive lock, and the
// command then releases or removes it. Meanwhile a tag records the offset reached, so that another command on any
// host can resume. The search for dependents covers all VGs, so they are listed together.
type volumeErase struct {
	deps.Deps
	remove bool // it is volume.delete
	marks  *marks
}

// erasePlan is the stored plan.
type erasePlan struct {
	Volume   string         `json:"volume"` // "vg/lv"
	ID       model.VolumeID `json:"id"`
	Size     int64          `json:"size"` // bytes
	Zero     bool           `json:"zero"`
	Discard  bool           `json:"discard"`
	Throttle int64          `json:"throttle"` // MiB/s
	// Was is set if the volume was already incomplete at planning; From bytes had been zeroed by then.
	Was  bool  `json:"was"`
	From int64 `json:"from"`
}

// steps returns the steps of the job. A fully zeroed volume also gets one, so that it needs no special case.
func (p erasePlan) steps() []job.Step {
	return step.EraseSteps(deps.Device(p.Volume), p.ID.DMUUID(), p.From, p.Size, p.Throttle, p.Discard)
}

func (k volumeErase) Plan(ctx context.Context, args json.RawMessage) (command.Plan, error) {
	p, err := k.arguments(args)
	if err != nil {
		return command.Plan{}, err
	}
	v, err := k.Engine.Lookup(inventory.Together(ctx), p.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	p.Volume, p.ID, p.Size = v.Name(), v.ID, v.Size
	p.Zero = p.Zero || !k.remove || k.ZeroFirst(v.VG)
	if p.Discard && !p.Zero {
		return command.Plan{}, deps.BadRequest("--discard requires --zero")
	}
	p.From, p.Was = zeroedTo(v)
	if err := checkNotScratch(ctx, k.Deps, v); err != nil {
		return command.Plan{}, err
	}
	if err := k.Engine.Expendable(ctx, v, k.remove); err != nil {
		return command.Plan{}, err
	}
	for _, h := range k.Engine.HoldsOf(v.ID) {
		if model.IsGuest(h.Owner) {
			return command.Plan{}, deps.InUse("%s is in use on this host (%s) by %s as a %s disk; stop the guest first", v.Name(), k.Host, h.Subject(), h.Role)
		}
	}
	if err := k.Engine.Free(ctx, activation.Work{}, v, model.RoleWritable); err != nil {
		return command.Plan{}, err
	}
	note := fmt.Sprintf("%s (%s) is %sd, and all its data is lost", p.Volume, api.FormatSize(p.Size), k.verb())
	return command.Plan{Targets: []command.Target{deps.VolumeTarget(v, false)}, Record: p, Backend: p.Zero, Notes: []string{note}}, nil
}

func (k volumeErase) arguments(args json.RawMessage) (erasePlan, error) {
	var a api.DeleteArgs
	var err error
	if k.remove {
		err = deps.DecodeArgs(args, &a)
	} else {
		var e api.EraseArgs
		err = deps.DecodeArgs(args, &e)
		a = api.DeleteArgs{Volume: e.Volume, Throttle: e.Throttle, Discard: e.Discard}
	}
	if err == nil && (a.Throttle < 0 || a.Throttle > 1<<20) {
		err = deps.BadRequest("invalid throttle %d MiB/s; specify a positive limit, or 0 for no limit", a.Throttle)
	}
	return erasePlan{Volume: a.Volume, Zero: a.Zero, Throttle: a.Throttle, Discard: a.Discard}, err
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

func (k volumeErase) Start(ctx context.Context, c command.Command, p erasePlan) error {
	w, together := activation.Work{Key: c.Key}, inventory.Together(ctx)
	if v, err := k.Engine.Lookup(together, p.Volume); err == nil && !p.Zero && v.ID == p.ID && v.Size == p.Size {
		if removed, err := k.Engine.RemoveIdle(ctx, w, v); removed || err != nil {
			return err
		}
	}
	v, err := k.Engine.Acquire(together, w, p.Volume, model.RoleWritable)
	if err == nil && p.Zero {
		err = checkNotScratch(ctx, k.Deps, v)
		if err == nil {
			err = k.Engine.Expendable(ctx, v, k.remove)
		}
	}
	if err != nil {
		return err
	}
	// Check again under the lock.
	if from, _ := zeroedTo(v); v.ID != p.ID || v.Size != p.Size || from < p.From && !v.HasTag(model.TagIncomplete+c.Key) {
		return deps.InUse("%s was replaced or modified after the command was submitted; repeat the command", p.Volume)
	}
	if !p.Zero {
		return nil // Finish removes it
	}
	if err := k.mark(ctx, c.Key, v, p.From); err != nil {
		return err
	}
	k.marks.written(c.Key, p.From, k.Now())
	return deps.StartJob(ctx, k.Jobs, c.Key, "fill "+p.Volume+" with zeros", p.steps())
}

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

func (k volumeErase) Place(ctx context.Context, args json.RawMessage) (string, error) {
	p, err := k.arguments(args)
	if err != nil {
		return "", nil //nolint:nilerr // Plan reports it
	}
	return k.Locks.Holder(inventory.Together(ctx), p.Volume), nil
}

package autobackup

import (
	"cmp"
	"context"
	"crypto/rand"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/libvirt/domain"
)

const (
	topicRestore = "restore "
	restorePoll  = 3 * time.Second
	idlePoll     = 20 * time.Second
)

// Restores copies the backups from which this host's guests have started into their volumes. The tag of a volume is all
// its state, so the copy resumes wherever the guest runs next. It leaves a stopped guest alone, because an offline copy
// would keep that from starting. Only one goroutine may call Run or Pass.
type Restores struct {
	*env.Env
	Health *health.Board
	Deps   deps.Deps

	workers sync.WaitGroup
	guests  map[string]*restore // by UUID
	idle    map[model.VolumeID]idleness
	mu      sync.Mutex // guards the values of guests
}

// idleness is the last finding about a volume that no guest uses here.
type idleness struct {
	problem *alarm.Problem
	until   time.Duration // uptime
}

// restore is the progress for one guest, whose disks are copied one after the other.
type restore struct {
	busy     bool
	verified string // ID of the backup
	failure  error
	pause    time.Duration
	retryAt  time.Duration // uptime
}

// Run completes restores until ctx ends.
func (r *Restores) Run(ctx context.Context) {
	defer r.Wait()
	task.Repeat(func(ctx context.Context) time.Duration {
		r.Pass(ctx)
		return restorePoll
	}, nil)(ctx)
}

// Wait waits for the copies that Pass has started.
func (r *Restores) Wait() { r.workers.Wait() }

// Pass starts the copies that are possible.
func (r *Restores) Pass(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	guests, idle, topics := map[string]*restore{}, map[model.VolumeID]idleness{}, map[string]bool{}
	for _, v := range r.Deps.Engine.CachedTagged(model.TagRestoring) {
		if deps.CheckCurrent(v) != nil {
			continue
		}
		var problem *alarm.Problem
		if user, _ := r.Deps.UserOf(v); user != nil { //nolint:errcheck // a busy guest is tried again by the next pass
			g := cmp.Or(guests[user.UUID], r.guests[user.UUID], &restore{})
			if guests[user.UUID] = g; !g.busy && r.Uptime() >= g.retryAt {
				r.start(ctx, g, v)
			}
			problem = alarm.RestoreFailed.If(g.failure, alarm.About{Guest: user.Guest, Volume: v.Name(), Objects: []string{v.Name()}})
		} else {
			if idle[v.ID] = r.idle[v.ID]; r.Uptime() >= idle[v.ID].until {
				idle[v.ID] = idleness{r.idleProblem(ctx, v), r.Uptime() + idlePoll}
			}
			problem = idle[v.ID].problem
		}
		topics[topicRestore+v.Name()] = true
		r.Health.Set(topicRestore+v.Name(), problem)
	}
	r.guests, r.idle = guests, idle
	r.Health.ClearExcept(topicRestore, topics)
}

// idleProblem reports the volume of a guest of this host if no host uses it, so that its copy does not advance.
func (r *Restores) idleProblem(ctx context.Context, v model.Volume) *alarm.Problem {
	defined, _ := r.Deps.Definitions() //nolint:errcheck // the monitor reports an unreadable definition
	for _, dom := range defined {
		uses := slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool {
			at, _ := r.Deps.IsAt(d.Source, v.Name(), v.ID) //nolint:errcheck // the start reports an unresolved source
			return at
		})
		if uses && r.Deps.Engine.Free(view.New(ctx), activation.Work{}, v, model.RoleWritable) == nil {
			return alarm.RestoreIdle.Raise(alarm.About{Guest: dom.Name, Volume: v.Name(), Objects: []string{v.Name()}})
		}
	}
	return nil
}

func (r *Restores) start(ctx context.Context, g *restore, v model.Volume) {
	const longestPause = 15 * time.Minute
	g.busy = true
	r.workers.Go(func() {
		err := r.copy(ctx, g, v)
		r.mu.Lock()
		defer r.mu.Unlock()
		if g.busy, g.failure = false, err; api.KindOf(err) == api.KindInUse { // by the start, or by the copy of an earlier daemon
			g.failure, g.retryAt = nil, r.Uptime()+5*restorePoll
		} else if err != nil {
			g.pause = min(max(2*g.pause, 5*restorePoll), longestPause)
			g.retryAt = r.Uptime() + g.pause
		}
	})
}

// copy verifies the backup first: afterwards, nothing would show that the guest has damaged data.
func (r *Restores) copy(ctx context.Context, g *restore, v model.Volume) error {
	run := func(kind string, args any) error {
		_, err := submitter{r.Deps.Commands(), r.Health, r.Host, "restore of " + v.Name(), false}.run(ctx, "restore "+rand.Text(), kind, args)
		return err
	}
	image, err := r.Deps.StoredBacking(ctx, v)
	if err != nil {
		return err
	}
	if id, dir := backupdir.RestoredID(v, image), filepath.Dir(image); id != "" && id != g.verified {
		if err := run(api.KindBackupVerify, api.BackupVerifyArgs{Dir: filepath.Dir(dir), Guest: filepath.Base(dir), Backup: id, Bandwidth: v.RestoringRate()}); err != nil {
			return err
		}
		g.verified = id
	}
	// The guest may have stopped during the verification.
	if user, err := r.Deps.UserOf(v); user == nil {
		return err
	}
	return run(api.KindVolumeFlatten, api.FlattenArgs{Volume: v.Name()})
}

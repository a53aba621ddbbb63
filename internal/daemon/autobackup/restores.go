package autobackup

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
)

const (
	topicRestore = "restore "
	restorePoll  = 3 * time.Second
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
	mu      sync.Mutex          // guards the values of guests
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
	for ctx.Err() == nil {
		r.Pass(ctx)
		select {
		case <-r.After(restorePoll):
		case <-ctx.Done():
		}
	}
}

// Wait waits for the copies that Pass has started.
func (r *Restores) Wait() { r.workers.Wait() }

// Pass starts the copies that are possible. It runs no program.
func (r *Restores) Pass(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	guests, topics := map[string]*restore{}, map[string]bool{}
	for _, v := range r.Deps.Engine.CachedTagged(model.TagRestoring) {
		if deps.CheckCurrent(v) != nil {
			continue
		}
		problem := fmt.Errorf("%s still depends on the backup from which it was started; the data is copied while its guest runs, or by 'virtlvm volume flatten'", v.Name())
		if user, _ := r.Deps.UserOf(v); user != nil {
			g := cmp.Or(guests[user.UUID], r.guests[user.UUID], &restore{})
			if guests[user.UUID] = g; !g.busy && r.Uptime() >= g.retryAt {
				r.start(ctx, g, v)
			}
			if g.failure != nil {
				problem = fmt.Errorf("the restore of guest %s to %s is incomplete, and will be retried: %w", user.Guest, v.Name(), g.failure)
			}
		}
		topics[topicRestore+v.Name()] = true
		r.Health.Set(topicRestore+v.Name(), problem)
	}
	r.guests = guests
	r.Health.ClearExcept(topicRestore, topics)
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
		_, err := submitter{r.Deps.Commands(), r.Health, r.Host, "restore of " + v.Name()}.run(ctx, "restore "+rand.Text(), kind, args)
		return err
	}
	image, err := r.Deps.StoredBacking(ctx, v)
	if err != nil {
		return err
	}
	if id, dir := backupdir.IDOf(image), filepath.Dir(image); id != "" && id != g.verified {
		if err := run(api.KindBackupVerify, api.BackupVerifyArgs{Dir: filepath.Dir(dir), Guest: filepath.Base(dir), Backup: id, Bandwidth: v.RestoringRate()}); err != nil {
			return err
		}
		g.verified = id
	}
	return run(api.KindVolumeFlatten, api.FlattenArgs{Volume: v.Name()})
}

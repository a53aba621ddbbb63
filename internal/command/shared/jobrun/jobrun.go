// Package jobrun starts the job of a command, and determines how it has ended.
package jobrun

import (
	"context"
	"fmt"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/refuse"
)

// Jobs runs programs outside of the daemon.
type Jobs interface {
	Start(context.Context, job.Job) error
	Status(ctx context.Context, id string) (job.Report, error)
	Output(id string) (stdout, stderr string, err error)
	Revoke(id string) (begun bool, err error)
	Stop(ctx context.Context, id string) error
}

// Start starts the job of a command. action describes it, as in "copy vg/a to vg/b".
func Start(ctx context.Context, jobs Jobs, key, action string, steps []job.Step) error {
	return jobs.Start(ctx, job.Job{ID: key, Description: "virtlvm: " + action, Steps: steps})
}

// Awaiter returns command.Options.AwaitJob, or nil for simulated jobs, which are only polled.
func Awaiter(jobs Jobs) func(ctx context.Context, key string) bool {
	awaiter, ok := jobs.(interface {
		Await(ctx context.Context, id string) bool
	})
	if !ok {
		return nil
	}
	return awaiter.Await
}

// Result ensures that a job can no longer run, and returns how it ended.
func Result(ctx context.Context, jobs Jobs, key string) (job.Report, error) {
	r, err := jobs.Status(ctx, key)
	if err != nil {
		return r, err
	}
	if r.State == job.Running {
		return r, refuse.Undetermined("job %s is still running", key)
	}
	if r.OK() {
		return r, nil
	}
	// systemd may have been asked to start it, and do so late.
	begun, err := jobs.Revoke(key)
	if err != nil {
		return r, err
	}
	if begun && r.State == job.Gone && r.Why == job.NeverRan {
		return r, refuse.Undetermined("job %s has only just started", key)
	}
	return r, nil
}

// MayHaveWritten reports whether a failed job may have written data. Its progress can be lost in a power failure.
func MayHaveWritten(r job.Report) bool {
	mayHaveLostProgress := r.State == job.Gone && (r.Why == job.Rebooted || r.Why == job.Lost)
	return r.Step > 0 || mayHaveLostProgress
}

// File returns the path of a file that is removed with the job of a command.
func File(stateDir, key, name string) string {
	return filepath.Join(model.DirJobs.Path(stateDir), key, name)
}

// MigrationTimes describes the duration and the downtime of a migration.
func MigrationTimes(r api.MoveResult) string {
	return fmt.Sprintf("%.1f s, with a downtime of %d ms", float64(r.Duration)/1000, r.Downtime)
}

// Holds are what commands hold on this host.
type Holds struct {
	Engine interface {
		Holding() []string
		ReleaseHolds(ctx context.Context, key string) error
	}
	Jobs Jobs
}

// Holding implements command.Holds.
func (h Holds) Holding() []string { return h.Engine.Holding() }

// ReleaseHolds implements command.Holds. A block copy has no job, but its guest holds both volumes, and an open
// volume remains active until it is closed.
func (h Holds) ReleaseHolds(ctx context.Context, key string) error {
	if _, err := Result(ctx, h.Jobs, key); err != nil {
		return err
	}
	err := h.Engine.ReleaseHolds(ctx, key)
	if api.KindOf(err) == api.KindInUse {
		return nil
	}
	return err
}

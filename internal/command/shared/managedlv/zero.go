package managedlv

import (
	"context"
	"errors"
	"fmt"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
)

// ErrZeroing is returned while a job zeroes a range; the command is continued when the job has ended.
var ErrZeroing = refuse.Undetermined("zeroing is in progress")

// Zeroer zeroes ranges of active volumes.
type Zeroer struct {
	Jobs   jobrun.Jobs
	Images interface {
		Zero(ctx context.Context, device string, offset, length int64) error
	}
	Resolver *domain.Resolver
}

// CheckUnbegun returns nil unless the command has had its job. A command has only one, whose result says nothing about space
// that is allocated afterwards.
func (z Zeroer) CheckUnbegun(ctx context.Context, key string) error {
	report, err := z.Jobs.Status(ctx, key)
	if err != nil {
		return refuse.Undetermined("%v", err)
	}
	if report.Why != job.Missing {
		return refuse.InUse("it was interrupted, and the new space has been freed again; repeat the command")
	}
	return nil
}

// ZeroTail zeroes a volume from an offset to its end. A large range becomes the command's job, which reports progress
// and can be cancelled. safe is called before anything is written.
func (z Zeroer) ZeroTail(ctx context.Context, c command.Command, v model.Volume, from int64, safe func() error) error {
	isSmall := v.Size-from <= step.ZeroUnit
	if !isSmall {
		if hadJob, err := z.earlierJob(ctx, c); hadJob || err != nil {
			return err
		}
	}
	if err := safe(); err != nil {
		return err
	}
	if isSmall {
		return z.ZeroRange(ctx, v, from)
	}

	steps := step.ZeroSteps(Device(v.Name()), v.ID.DMUUID(), from, v.Size, 0, false)
	if err := jobrun.Start(ctx, z.Jobs, c.Key, "zero new space of "+v.Name(), steps); err != nil {
		_, mayRun := jobrun.Result(ctx, z.Jobs, c.Key) // systemd may have started it regardless
		if mayRun != nil {
			return ErrZeroing
		}
		return err
	}
	return ErrZeroing
}

// earlierJob reports whether the command has had its job. It fails unless that job is missing or has succeeded.
func (z Zeroer) earlierJob(ctx context.Context, c command.Command) (hadJob bool, _ error) {
	report, err := z.Jobs.Status(ctx, c.Key)
	switch {
	case err != nil:
		return false, refuse.Undetermined("%v", err)
	case report.State == job.Running:
		return true, ErrZeroing
	case report.OK():
		return true, nil
	case report.Why == job.Missing:
		return false, nil
	}
	report, err = jobrun.Result(ctx, z.Jobs, c.Key)
	if err != nil {
		return true, refuse.Undetermined("%v", err)
	}
	return true, fmt.Errorf("zeroing failed: %s", jobrun.FailureReason(z.Jobs, c, report, nil))
}

// ZeroingStatus is Status for a command whose only job zeroes the range from..to.
func (z Zeroer) ZeroingStatus(ctx context.Context, key string, from, to int64) command.Status {
	if to-from <= step.ZeroUnit {
		return command.Status{State: command.Gone}
	}
	status, _ := kind.JobStatus(ctx, z.Jobs, key)
	if status.State != command.Running {
		return command.Status{State: command.Gone}
	}
	out, _, _ := z.Jobs.Output(key) //nolint:errcheck // without it only the progress is missing
	status.Progress = model.Progress{Phase: "zeroing", Done: max(step.LastOffset(out, to)-from, 0), Total: to - from}
	return status
}

// ZeroRange zeroes a volume from an offset to its end and waits for that.
func (z Zeroer) ZeroRange(ctx context.Context, v model.Volume, from int64) error {
	for ; from < v.Size; from += step.ZeroUnit {
		// By UUID, so that a rename cannot redirect the writes.
		if err := z.Images.Zero(ctx, "/dev/disk/by-id/dm-uuid-"+v.ID.DMUUID(), from, min(step.ZeroUnit, v.Size-from)); err != nil {
			return api.Errorf(api.KindOf(err), "cannot zero %s: %v", v.Name(), err)
		}
	}
	return syncPath(z.Resolver.Root + Device(v.Name()))
}

// syncPath flushes a file or directory to storage.
func syncPath(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return refuse.Undetermined("cannot open %s: %v", path, err)
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return refuse.Undetermined("cannot sync %s: %v", path, err)
	}
	return nil
}

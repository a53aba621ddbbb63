package deps

import (
	"context"
	"errors"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/libvirt/domain"
)

// SyncPath flushes a file or directory to storage.
func SyncPath(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return Undetermined("cannot open %s: %v", path, err)
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		return Undetermined("cannot sync %s: %v", path, err)
	}
	return nil
}

// ErrZeroing is returned while a job zeroes a range; the command is continued when the job has ended.
var ErrZeroing = Undetermined("zeroing is in progress")

// Zeroer zeroes ranges of active volumes.
type Zeroer struct {
	Jobs     Jobs
	Images   Images
	Resolver *domain.Resolver
}

// Zeroer zeroes volumes on this host.
func (d Deps) Zeroer() Zeroer { return Zeroer{d.Jobs, d.Images, d.Resolver} }

// CheckZeroing refuses contradictory zeroing options.
func CheckZeroing(o api.Zeroing) error {
	if o.Zero && o.NoZero {
		return BadRequest("--zero and --no-zero cannot be used together")
	}
	return nil
}

// CheckUnbegun returns nil unless the command has had its job. A command has only one, whose result says nothing about space
// that is allocated afterwards.
func (z Zeroer) CheckUnbegun(ctx context.Context, key string) error {
	report, err := z.Jobs.Status(ctx, key)
	if err != nil {
		return Undetermined("%v", err)
	}
	if report.Why != job.Missing {
		return InUse("it was interrupted, and the new space has been freed again; repeat the command")
	}
	return nil
}

// ZeroTail zeroes a volume from an offset to its end. A large range becomes the command's job, which reports progress
// and can be cancelled. safe is called before anything is written.
func (z Zeroer) ZeroTail(ctx context.Context, c command.Command, v model.Volume, from int64, safe func() error) error {
	small := v.Size-from <= step.ZeroUnit
	if !small {
		r, err := z.Jobs.Status(ctx, c.Key)
		switch {
		case err != nil:
			return Undetermined("%v", err)
		case r.State == job.Running:
			return ErrZeroing
		case r.OK():
			return nil
		case r.Why != job.Missing:
			if r, err = JobResult(ctx, z.Jobs, c.Key); err != nil {
				return Undetermined("%v", err)
			}
			return errors.New("zeroing failed: " + FailureReason(z.Jobs, c, r, nil))
		}
	}
	if err := safe(); err != nil {
		return err
	}
	if small {
		return z.ZeroRange(ctx, v, from)
	}
	err := StartJob(ctx, z.Jobs, c.Key, "zero new space of "+v.Name(), step.ZeroSteps(Device(v.Name()), v.ID.DMUUID(), from, v.Size, 0, false))
	if err == nil {
		return ErrZeroing
	}
	if _, running := JobResult(ctx, z.Jobs, c.Key); running != nil { // systemd may have started it regardless
		return ErrZeroing
	}
	return err
}

// ZeroingStatus is Status for a command whose only job zeroes the range from..to.
func (z Zeroer) ZeroingStatus(ctx context.Context, key string, from, to int64) command.Status {
	if to-from > step.ZeroUnit {
		if s, _ := JobStatus(ctx, z.Jobs, key); s.Where == command.Running {
			out, _, _ := z.Jobs.Output(key) //nolint:errcheck // without it only the progress is missing
			s.Progress = model.Progress{Phase: "zeroing", Done: max(step.LastOffset(out, to)-from, 0), Total: to - from}
			return s
		}
	}
	return command.Status{Where: command.Gone}
}

// ZeroRange zeroes a volume from an offset to its end and waits for that.
func (z Zeroer) ZeroRange(ctx context.Context, v model.Volume, from int64) error {
	for ; from < v.Size; from += step.ZeroUnit {
		// By UUID, so that a rename cannot redirect the writes.
		if err := z.Images.Zero(ctx, "/dev/disk/by-id/dm-uuid-"+v.ID.DMUUID(), from, min(step.ZeroUnit, v.Size-from)); err != nil {
			return api.Errorf(api.KindOf(err), "cannot zero %s: %v", v.Name(), err)
		}
	}
	return SyncPath(z.Resolver.Root + Device(v.Name()))
}

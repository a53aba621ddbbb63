package fakevirt

import (
	"context"
	"errors"
)

// AwaitOperation returns once the current operation on a guest has ended, like any query that needs libvirt's job.
func (h *Host) AwaitOperation(ctx context.Context, name string) error {
	await := func() error { return failed("", h.withGuest(ctx, name, func() error { return nil })) }
	if !h.usesFlock {
		return await()
	}
	// flock cannot be interrupted, and the operation may be waiting for the end of the caller's daemon.
	ended := make(chan error, 1)
	go func() { ended <- await() }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// lockInJob is lockImage during an asynchronous job, which the status file shows meanwhile.
func (h *Host) lockInJob(ctx context.Context, s status, job, path string) error {
	during := s
	during.Job = job
	if err := h.writeStatus(during); err != nil {
		return err
	}
	err := h.lockImage(ctx, &s, path, false)
	if errors.Is(err, ErrHostGone) {
		return err
	}
	return errors.Join(err, h.writeStatus(s))
}

// AskForImage is the beginning of an operation that gives QEMU a writable image: it asks the lock driver, calls then
// and fails. The error is that of the lock driver.
func (h *Host) AskForImage(ctx context.Context, name, path string, snapshot bool, then func()) error {
	return failed("", h.withGuest(ctx, name, func() error {
		s, err := h.running(ctx, name)
		if err != nil {
			return err
		}
		job := s.Job
		if snapshot {
			job = snapshotJob
		}
		if err := h.lockInJob(ctx, *s, job, path); err != nil {
			return err
		}
		then()
		return nil
	}))
}

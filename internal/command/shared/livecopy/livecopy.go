// Package livecopy has what backup.create, volume.snapshot and volume.export share to copy the disks of a running guest: it
// reports the progress of libvirt's job, and thaws and resumes the guest if the command's job has not.
package livecopy

import (
	"context"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/libvirt/rpc"
	"virtlvm/internal/libvirt/running"
)

// thawTimeout is how long after the end of a job a thaw is retried.
const thawTimeout = 5 * time.Minute

// Thaw thaws a guest that the job could not, because it was killed or libvirt was down. Thawing twice is harmless.
// After thawTimeout it returns a note for the result instead of an error.
func Thaw(ctx context.Context, k deps.Deps, c command.Command, r job.Report, uuid, guest string) (note api.Text, err error) {
	if r.Step == 0 || Printed(k.Jobs, c.Key, step.ThawedWord) {
		return api.Text{}, nil
	}
	ended := r.Ended
	if ended.IsZero() { // the end time was lost
		ended = c.Deadline
	}
	snap, err := k.Guests.Observe()
	if err == nil && snap.Liveness(uuid, guest) == running.Gone {
		return api.Text{}, nil // and libvirt need not be asked
	}
	err = k.Virt.Thaw(ctx, uuid)
	if rpc.IsThawed(err) {
		return api.Text{}, nil
	}
	// An agent that cannot freeze also rejects every thaw.
	mayPass := kind.IsTransient(ctx, err) || Printed(k.Jobs, c.Key, step.FrozenWord)
	if mayPass && (ctx.Err() != nil || k.Now().Sub(ended) < thawTimeout) {
		return api.Text{}, err
	}
	k.Log.Warn("cannot confirm that the guest's file systems are thawed", "guest", guest, "err", err)
	return api.Textf("its file systems may still be frozen: run %s (%s)",
		api.AdviseOn(k.Host, "virsh domfsthaw %s", guest), api.OneLine(err.Error())), nil
}

// WasFrozen reports whether the guest's file systems were frozen when the job's backup started. Only the thaw confirms that.
func WasFrozen(jobs jobrun.Jobs, key string) bool {
	return Printed(jobs, key, step.FrozenWord) && Printed(jobs, key, step.ThawedWord) && !Printed(jobs, key, step.ExpiredWord)
}

// Printed reports whether the job has printed a word on a line of its own.
func Printed(jobs jobrun.Jobs, key, word string) bool {
	out, _, err := jobs.Output(key)
	return err == nil && strings.Contains("\n"+out, "\n"+word+"\n")
}

// Resume resumes a guest that a full target or scratch volume has paused: a write fails if QEMU cannot save the old data first.
// A guest whose own disk is full pauses again.
func Resume(ctx context.Context, k deps.Deps, uuid, guest string) {
	snap, err := k.Guests.Observe()
	if err == nil && snap.ByUUID[uuid].State != guestdisk.StatePaused {
		return
	}
	_, err = k.Virt.ResumeAfterNoSpace(ctx, uuid, func(string) bool { return true })
	tolerate.Warn(ctx, "resume guest "+guest+" after the failed backup", err)
}

// Status returns the status of a job that waits for libvirt's backup of a running guest.
func Status(ctx context.Context, d deps.Deps, c command.Command, uuid string) command.Status {
	s, _ := kind.JobStatus(ctx, d.Jobs, c.Key)
	if s.State != command.Running {
		return s
	}
	j, err := d.Virt.JobStats(ctx, uuid)
	if err == nil && j.Active {
		s.Progress = model.Progress{Phase: "copying", Done: j.Done, Total: j.Total}
	}
	return s
}

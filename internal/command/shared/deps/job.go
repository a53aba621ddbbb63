package deps

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/message"
)

// StartJob starts the job of a command. action describes it, as in "copy vg/a to vg/b".
func StartJob(ctx context.Context, jobs Jobs, key, action string, steps []job.Step) error {
	return jobs.Start(ctx, job.Job{ID: key, Description: "virtlvm: " + action, Steps: steps})
}

// Cancel implements Command for the types whose only background work is their job.
func (d Deps) Cancel(ctx context.Context, c command.Command) error { return d.Jobs.Stop(ctx, c.Key) }

// JobStatus turns the state of a job into a Status.
func JobStatus(ctx context.Context, jobs Jobs, key string) (command.Status, job.Report) {
	return kind.JobStatus(ctx, jobs, key)
}

// JobAwaiter returns command.Options.AwaitJob, or nil for simulated jobs, which are only polled.
func JobAwaiter(jobs Jobs) func(ctx context.Context, key string) bool {
	awaiter, ok := jobs.(interface {
		Await(ctx context.Context, id string) bool
	})
	if !ok {
		return nil
	}
	return awaiter.Await
}

// JobResult ensures that a job can no longer run, and returns how it ended.
func JobResult(ctx context.Context, jobs Jobs, key string) (job.Report, error) {
	r, err := jobs.Status(ctx, key)
	if err != nil {
		return r, err
	}
	if r.State == job.Running {
		return r, Undetermined("job %s is still running", key)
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
		return r, Undetermined("job %s has only just started", key)
	}
	return r, nil
}

// MayHaveWritten reports whether a failed job may have written data. Its progress can be lost in a power failure.
func MayHaveWritten(r job.Report) bool {
	return r.Step > 0 || r.State == job.Gone && (r.Why == job.Rebooted || r.Why == job.Lost)
}

// offset is a line of progress of the zero step.
var offset = regexp.MustCompile(`(?m)^[0-9]+$`)

// lastMessage returns the last line of output other than progress, preferring standard error.
func lastMessage(stdout, stderr string) string {
	// The last error of virsh can continue on further lines, with those that QEMU has printed.
	if i := strings.LastIndex("\n"+stderr, "\nerror: "); i >= 0 && strings.Contains(stderr[i:], "qemu-") {
		return api.OneLine(message.Clip(stderr[i:]))
	}
	for _, text := range []string{stderr, offset.ReplaceAllString(qemuimg.WithoutProgress(stdout), "")} {
		lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
		for _, line := range slices.Backward(lines) {
			if line := api.OneLine(line); line != "" {
				return line
			}
		}
	}
	return ""
}

// SilentFork ends libvirt's error if its fork for QEMU has died without a message, as when running.Deadlocks kills it.
const SilentFork = "Process exited prior to exec"

// FailureReason describes a failed job by its last message and exit code.
func FailureReason(jobs Jobs, c command.Command, r job.Report, began error) string {
	switch {
	case c.Cancelled != "":
		return c.Cancellation()
	case began != nil && (r.State == job.Gone || r.Step == 0):
		return began.Error()
	case r.State == job.Gone && (r.Why == job.NeverRan || r.Why == job.Missing):
		return "the daemon stopped before the job started"
	}
	stdout, stderr, err := jobs.Output(c.Key)
	if err != nil {
		return r.String()
	}
	if words := lastMessage(stdout, stderr); words != "" {
		if cause := message.HookCause(words); cause != words {
			return cause
		}
		if strings.HasSuffix(words, SilentFork) {
			return words + "; the usual cause is a deadlock in libvirt's lock driver when guests start together, so repeat the command"
		}
		return fmt.Sprintf("%s (%s)", words, r)
	}
	return r.String()
}

// JobFile returns the path of a file that is removed with the job of a command.
func (d Deps) JobFile(key, name string) string {
	return filepath.Join(model.DirJobs.Path(d.Dirs.State), key, name)
}

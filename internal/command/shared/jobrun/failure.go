package jobrun

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/message"
)

// SilentFork ends libvirt's error if its fork for QEMU has died without a message, as when running.Deadlocks kills it.
const SilentFork = "Process exited prior to exec"

// FailureReason says why a job has failed or has not started.
func FailureReason(jobs Jobs, c command.Command, r job.Report, startErr error) api.Text {
	switch {
	case c.Cancelled != "":
		return api.Text{Message: c.Cancellation()}
	case startErr != nil && (r.State == job.Gone || r.Step == 0):
		return api.Textf("%v", startErr)
	case r.State == job.Gone && (r.Why == job.NeverRan || r.Why == job.Missing):
		return api.Textf("the daemon stopped before the job started")
	}
	return api.Text{Message: describeExit(jobs, c.Key, r)}
}

// describeExit describes a failed job by its last message and exit code. What a program has printed is never a remedy.
func describeExit(jobs Jobs, key string, r job.Report) string {
	stdout, stderr, err := jobs.Output(key)
	if err != nil {
		return r.String()
	}
	words := lastMessage(stdout, stderr)
	if words == "" {
		return r.String()
	}
	if cause := message.HookCause(words); cause != words {
		return cause
	}
	if strings.HasSuffix(words, SilentFork) {
		return words + "; the usual cause is a deadlock in libvirt's lock driver when guests start together, so repeat the command"
	}
	return fmt.Sprintf("%s (%s)", words, r)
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

package deps

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
)

// printedJobs has only the error output of a job.
type printedJobs struct {
	Jobs
	stderr string
}

func (j printedJobs) Output(string) (stdout, stderr string, _ error) { return "", j.stderr, nil }

func TestFailureOfAKilledForkSaysWhatToDo(t *testing.T) {
	const fromVirsh = "error: Failed to start domain 'vm1'\nerror: internal error: Process exited prior to exec"
	reason := func(stderr string) string {
		return FailureReason(printedJobs{stderr: stderr}, command.Command{}, job.Report{State: job.Exited, Code: 1}, nil)
	}

	assert.Regexp(t, "prior to exec.*deadlock.*repeat the command", reason(fromVirsh+"\n\n"))
	assert.NotContains(t, reason(fromVirsh+": libvirt:  error : cannot execute binary\n"), "deadlock", "the fork gave its own reason")
}

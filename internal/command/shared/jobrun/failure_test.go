package jobrun

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/job"
)

func TestLastMessage(t *testing.T) {
	for _, tt := range []struct{ out, err, want string }{
		{"", "", ""},
		{
			"    (0.00/100%)\r    (1.00/100%)\r", "qemu-img: warning\nqemu-img: error while writing at byte 7: No space left on device\n",
			"qemu-img: error while writing at byte 7: No space left on device",
		},
		{"    (100.00/100%)\r\n    (3.00/100%)\r\nContent mismatch at offset 512!\n    (100.00/100%)\r\n", "", "Content mismatch at offset 512!"},
		{"", "\n \n", ""},
		{"    (100.00/100%)\r\nImages are identical.\nphase 512 copying vdb\n", "", "Images are identical."},
	} {
		assert.Equal(t, tt.want, lastMessage(tt.out, tt.err))
	}
}

// printedJobs has only the error output of a job.
type printedJobs struct {
	Jobs
	stderr string
}

func (j printedJobs) Output(string) (stdout, stderr string, _ error) { return "", j.stderr, nil }

func TestFailureOfAKilledForkSaysWhatToDo(t *testing.T) {
	const fromVirsh = "error: Failed to start domain 'vm1'\nerror: internal error: Process exited prior to exec"
	reason := func(stderr string) string {
		return FailureReason(printedJobs{stderr: stderr}, command.Command{}, job.Report{State: job.Exited, Code: 1}, nil).Message
	}

	assert.Regexp(t, "prior to exec.*deadlock.*repeat the command", reason(fromVirsh+"\n\n"))
	assert.NotContains(t, reason(fromVirsh+": libvirt:  error : cannot execute binary\n"), "deadlock", "the fork gave its own reason")
}

package job_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/job"
)

func TestProgressOfAStep(t *testing.T) {
	for out, want := range map[string]int64{
		"":                                    0,
		"    (0.00/100%)\r    (12.34/100%)\r": 123,
		"    (0.00/100%)\r    (100.00/100%)\r\n    (50.00/100%)\r": 500,
		"    (100.00/100%)\r\n":                        0,
		"    (100.00/100%)\r\nImages are identical.\n": 0,
		"(x/100%)": 0, "(101/100%)": 0, "(1e9/100%)": 0,
	} {
		assert.Equal(t, want, job.Progress([]job.Step{{Phase: "copying", Bytes: 1000}}, 1, out).Done, "%q", out)
	}
}

func TestProgressOfAJob(t *testing.T) {
	const half = "(50.00/100%)\r"
	twoDisks := []job.Step{{}, {Phase: "copying", Bytes: 100}, {Phase: "verifying", Bytes: 100}, {}, {Phase: "copying", Bytes: 300}, {Phase: "verifying", Bytes: 300}, {}}
	for at, want := range []model.Progress{
		{Phase: "copying", Total: 400}, // no step has started
		{Phase: "copying", Total: 400},
		{Phase: "copying", Done: 50, Total: 400},
		{Phase: "verifying", Done: 50, Total: 400},
		{Phase: "copying", Done: 100, Total: 400},
		{Phase: "copying", Done: 250, Total: 400},
		{Phase: "verifying", Done: 250, Total: 400},
		{Phase: "verifying", Done: 400, Total: 400},
	} {
		assert.Equal(t, want, job.Progress(twoDisks, at, half), "step %d", at)
	}
	announced := "phase 100 copying vda\n(100.00/100%)\r\nphase 100 verifying vda\n" + half
	assert.Equal(t, model.Progress{Phase: "verifying vda", Done: 50, Total: 100}, job.Progress(job.Steps("reading", nil), 1, announced))
	assert.Zero(t, job.Progress(nil, 2, half), "the job of an earlier release has no phases")
}

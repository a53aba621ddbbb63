package job

import (
	"path/filepath"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
)

// Step is one program of a job. The job's progress follows from its steps.
type Step struct {
	// Argv is the command line, with the program named without a path.
	Argv []string `json:"-"`
	// Phase says in plain words what the step does, such as "copying". A short step needs none, and counts as the start
	// of the next phase.
	Phase string `json:"phase,omitempty"`
	// Bytes is the size of its data, if it prints percentages as qemu-img does.
	Bytes int64 `json:"bytes,omitempty"`
	// RepeatOn is the end of an error message after which the program has had no effect, and is run again unless it is revoked.
	RepeatOn string `json:"-"`
}

// Steps turns command lines into steps of one phase, whose size is not known.
func Steps(phase string, lines ...[]string) []Step {
	steps := make([]Step, len(lines))
	for i, argv := range lines {
		steps[i] = Step{Argv: argv, Phase: phase}
	}
	return steps
}

func commandLines(steps []Step) (lines [][]string) {
	for _, s := range steps {
		lines = append(lines, s.Argv)
	}
	return lines
}

// Progress returns the progress of a job that is at a step, counted from 1, and has printed out. Steps of the same phase
// add up. The only step of a job may also announce its own phases; see qemuimg.Announce.
func Progress(steps []Step, at int, out string) (p model.Progress) {
	if phase, bytes := qemuimg.Announced(out); phase != "" {
		steps, at = []Step{{Phase: phase, Bytes: bytes}}, 1
	}
	for i, s := range steps {
		if p.Phase == "" || s.Phase != "" {
			p.Phase = s.Phase
		}
		if s.Phase != "" && i+1 >= at {
			break
		}
	}
	for i, s := range steps {
		if s.Phase != p.Phase {
			continue
		}
		if p.Total += s.Bytes; i+1 < at {
			p.Done += s.Bytes
		} else if i+1 == at {
			p.Done += int64(float64(s.Bytes) * qemuimg.Fraction(out))
		}
	}
	if path := qemuimg.Stalled(out); path != "" {
		p.Phase = model.PhaseStalled + filepath.Dir(path)
	}
	return p
}

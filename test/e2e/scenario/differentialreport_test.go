//go:build e2e

package scenario

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stretchr/testify/assert"
)

// diffPair is a sequence as both sides have played it.
type diffPair struct {
	sequence    *diffSequence
	plain, ours []diffStep
}

// diffBetween says what a step has achieved on plain libvirt but not with virtlvm, or "".
func diffBetween(plain, ours diffStep) string {
	if plain.outcome == diffMissed || ours.outcome == diffMissed {
		return ""
	}
	if plain.outcome == diffSucceeded && ours.outcome == diffFailed {
		return "it fails"
	}
	if plain.outcome == diffFailed && ours.outcome == diffSucceeded {
		return ""
	}
	if !plain.after.isOff() && ours.after.state != plain.after.state {
		return fmt.Sprintf("the guest is %s instead of %s", ours.after.state, plain.after.state)
	}
	lost := slices.DeleteFunc(slices.Clone(plain.after.data), func(block string) bool { return slices.Contains(ours.after.data, block) })
	if len(lost) > 0 {
		return fmt.Sprintf("the guest does not read %v", lost)
	}
	return ""
}

// diffHaveParted reports whether later steps would act on guests in different states.
func diffHaveParted(plain, ours diffStep) bool {
	return plain.outcome != ours.outcome || plain.after.state != ours.after.state || ours.outcome == diffMissed
}

// story lists the steps of both sides.
func (p diffPair) story() string {
	var text strings.Builder
	text.WriteString(p.sequence.String())
	line := func(side diffSide, s diffStep) {
		fmt.Fprintf(&text, "\n   %-7s %s, %s %v %s", side, s.outcome, s.after.state, s.after.data, s.message())
	}
	for i, plain := range p.plain {
		fmt.Fprintf(&text, "\n%d. %s", i+1, plain.name)
		line(diffPlain, plain)
		if i < len(p.ours) {
			line(diffVirtlvm, p.ours[i])
		}
	}
	return text.String()
}

// Verdicts on a sequence, besides a prevented loss.
const (
	diffSame      = "same"
	diffDifferent = "different"
	diffUndecided = "undecided" // a fault came too late, or only virtlvm's side has succeeded
)

// judge fails the test if the sequence has ended with a difference that is not a prevented loss.
func (p diffPair) judge(e *env) (verdict string) {
	if len(p.ours) == 0 {
		return diffUndecided // its player has failed the test
	}
	last := len(p.ours) - 1
	plain, ours := p.plain[last], p.ours[last]
	difference := diffBetween(plain, ours)
	if difference == "" && diffHaveParted(plain, ours) {
		e.Logf("undecided after step %d of %s", last+1, p.story())
		return diffUndecided
	}
	if difference == "" {
		return diffSame
	}
	if row := preventedLoss(p.ours); row != "" {
		e.Logf("prevented loss in step %d of %s: %s", last+1, p.sequence, ours.message())
		return "prevented loss (" + row + ")"
	}
	e.Errorf("with virtlvm, step %d (%s) differs: %s\nreplay: make e2e-differential E2E_RUN=random REPLAY=%s",
		last+1, ours.name, difference, p.story())
	return diffDifferent
}

// diffTally counts what one side has done.
type diffTally struct {
	ran, succeeded map[string]int
	steps, blocks  int // that succeeded, and that were read back
}

func (t *diffTally) add(steps []diffStep) {
	for _, step := range steps {
		t.ran[step.name]++
		if step.outcome == diffSucceeded {
			t.succeeded[step.name]++
			t.steps++
		}
		for _, entry := range step.after.data {
			t.blocks += strings.Count(entry, ":")
		}
	}
}

// reportDifferences judges each sequence, prints a summary, and fails if the sequences have done too little to prove anything.
func reportDifferences(e *env, pairs []diffPair) {
	plain := diffTally{ran: map[string]int{}, succeeded: map[string]int{}}
	ours := diffTally{ran: map[string]int{}, succeeded: map[string]int{}}
	verdicts := map[string]int{}
	plainFailures := map[string]string{}
	played := 0
	for _, p := range pairs {
		verdicts[p.judge(e)]++
		plain.add(p.plain)
		ours.add(p.ours)
		played += len(p.plain)
		for _, step := range p.plain {
			if step.outcome == diffFailed {
				plainFailures[step.name] = step.message()
			}
		}
	}

	var text strings.Builder
	fmt.Fprintf(&text, "%-20s %9s %9s  %s\n", "succeeded/ran", diffPlain, diffVirtlvm, "last failure on plain libvirt")
	for _, name := range diffStepNames() {
		fmt.Fprintf(&text, "%-20s %5d/%-3d %5d/%-3d  %.200s\n",
			name, plain.succeeded[name], plain.ran[name], ours.succeeded[name], ours.ran[name], plainFailures[name])
	}
	fmt.Fprintf(&text, "%-20s %5d %9d\n", "blocks read back", plain.blocks, ours.blocks)
	for _, verdict := range slices.Sorted(maps.Keys(verdicts)) {
		fmt.Fprintf(&text, "%s: %d\n", verdict, verdicts[verdict])
	}
	e.Logf("\n%s", &text)

	assert.Greater(e, plain.steps, played/2, "most steps fail on plain libvirt")
	assert.Positive(e, plain.blocks, "no guest has read its data on plain libvirt")
}

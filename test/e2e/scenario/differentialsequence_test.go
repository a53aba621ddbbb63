//go:build e2e

package scenario

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// diffSequence is a guest and what happens to it. Its text, such as "raw+qcow2,start,snapshot", has the formats of the disks and the steps.
type diffSequence struct {
	formats   string
	steps     []string
	hostFault string // the step, if any, that strikes the hosts
	// author adds steps while the sequence runs on plain libvirt, so that each suits the guest's state. It is nil for a given text.
	author *diffAuthor
}

// diffFormats returns the kinds of guests: one with volumes in the given formats, one with a qcow2 file, and those of 'virtlvm guest
// create' with 64 MiB and 4 GiB.
func diffFormats() []string {
	return []string{"raw", "qcow2", "raw+qcow2", "qcow2+raw", "file", "own", "own_large"}
}

// diffToolSteps returns the steps for the guests that are not on hand-made volumes, which the other operations presume.
func diffToolSteps() []string {
	return []string{
		"start", "destroy", "suspend", "resume", "policy", "internal", "internal_revert", "internal_and_revert", "internal_delete", "trim",
		"memory_virsh", "memory_virt_xml", "checkpoint", "checkpoint_delete", "backup", "resize", "kill_qemu",
	}
}

func (s *diffSequence) String() string { return s.formats + "," + strings.Join(s.steps, ",") }

func parseDiffSequence(text string) (*diffSequence, error) {
	words := strings.Split(text, ",")
	s := &diffSequence{formats: words[0], steps: words[1:]}
	if !slices.Contains(diffFormats(), s.formats) {
		return nil, fmt.Errorf("%s does not begin with one of %v", text, diffFormats())
	}
	for _, step := range s.steps {
		if !slices.Contains(diffStepNames(), step) {
			return nil, fmt.Errorf("%s has the unknown step %q", text, step)
		}
		if !slices.Contains(diffHostFaultNames(), step) {
			continue
		}
		if s.hostFault != "" {
			return nil, fmt.Errorf("%s has more than one fault of the hosts", text)
		}
		s.hostFault = step
	}
	return s, nil
}

// diffAuthor chooses the steps of a random sequence.
type diffAuthor struct {
	random  *rand.Rand
	length  int           // steps before the final start
	fault   diffOperation // without a name if none is left
	faultAt int           // the fault is the first step from this index on that it suits
	allowed []string      // the names of the operations to choose from
}

// randomDiffSequence gives a third of the sequences a fault of the hosts, and another third a fault of the guest.
func randomDiffSequence(seed uint64) *diffSequence {
	random := rand.New(rand.NewPCG(seed, 0))
	author := &diffAuthor{random: random, length: 5 + random.IntN(3), faultAt: 1 + random.IntN(4)}
	s := &diffSequence{formats: diffPick(random, diffFormats()), author: author}
	author.allowed = diffStepNames()
	openings := diffOpenings()
	if hasHandMadeVolumes := strings.Contains(s.formats, "raw") || s.formats == "qcow2"; !hasHandMadeVolumes {
		author.allowed = diffToolSteps()
		openings = []string{"", "policy", "start policy", "start internal", "start policy internal trim"}
	}
	s.steps = strings.Fields(diffPick(random, openings))
	switch random.IntN(3) {
	case 0:
		s.hostFault = diffPick(random, diffHostFaultNames())
		author.fault = diffOperation{name: s.hostFault, suits: func(diffState) bool { return true }}
	case 1:
		isExcluded := func(fault diffOperation) bool { return !slices.Contains(author.allowed, fault.name) }
		author.fault = diffPick(random, slices.DeleteFunc(diffGuestFaults(), isExcluded))
		if author.fault.name != "kill_qemu" {
			s.steps = nil // most later states cannot migrate
			author.faultAt = 1
		}
	}
	return s
}

// diffOpenings returns first steps. They lead to states that a short sequence would seldom reach by chance.
func diffOpenings() []string {
	return []string{
		"", "", "", "", "",
		"start snapshot", "start snapshot_lv", "start snapshot_lv snapshot",
		"start snapshot commit", "start snapshot commit poweroff",
	}
}

func diffPick[T any](random *rand.Rand, all []T) T { return all[random.IntN(len(all))] }

// next returns the step that follows others, or "" at the end. The last step is a start.
func (a *diffAuthor) next(before []string, now diffState) string {
	if len(before) >= a.length {
		return diffEnding(before, now)
	}
	isFaultDue := a.fault.name != "" && len(before) >= a.faultAt && a.fault.suits(now)
	if isFaultDue {
		name := a.fault.name
		a.fault = diffOperation{}
		return name
	}
	var lots []string
	for _, op := range diffOperations() {
		if op.suits(now) && slices.Contains(a.allowed, op.name) {
			lots = append(lots, slices.Repeat([]string{op.name}, op.weight)...)
		}
	}
	if len(lots) == 0 {
		return "destroy"
	}
	return diffPick(a.random, lots)
}

func diffEnding(before []string, now diffState) string {
	last := before[len(before)-1]
	switch {
	case last == "start":
		return ""
	case now.isOff() || last == "destroy":
		return "start"
	}
	return "destroy"
}

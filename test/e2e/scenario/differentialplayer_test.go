//go:build e2e

package scenario

import (
	"fmt"
	"slices"
	"strings"

	"virtlvm/test/e2e/cluster"
)

// diffOutcome says how an operation has ended.
type diffOutcome string

const (
	diffSucceeded diffOutcome = "succeeded"
	diffFailed    diffOutcome = "failed"
	diffMissed    diffOutcome = "missed" // the migration ended before its fault, so the sequence ends too
)

// diffMissedStatus is MISSED in testdata/differential-operations.sh.
const diffMissedStatus = 111

// diffStep is a step that was played.
type diffStep struct {
	name    string
	outcome diffOutcome
	output  string
	after   diffState
}

// message returns the output in one line.
func (s diffStep) message() string { return strings.Join(strings.Fields(s.output), " ") }

// diffPlayer plays one sequence on one side.
type diffPlayer struct {
	e          *env
	side       diffSide
	guest      string
	sequence   *diffSequence
	reference  []diffStep    // what plain libvirt has played, or nil on that side
	home, peer *cluster.Host // home has the guest

	now    diffState
	played []diffStep
	isOver bool
}

func newDiffPlayer(e *env, side diffSide, number int, s *diffSequence) *diffPlayer {
	return &diffPlayer{e: e, side: side, guest: fmt.Sprintf("diff%d%s", number, side), sequence: s, home: e.a, peer: e.b}
}

// playUntilHostFault creates the guest, and plays all steps before the fault of the hosts.
func (p *diffPlayer) playUntilHostFault() error {
	text, err := p.must("create_guest " + strings.ReplaceAll(p.sequence.formats, "+", " ") + " >&2 && describe")
	if err == nil {
		p.now, err = parseDiffState(text)
	}
	if err != nil {
		p.isOver = true
		return err
	}
	return p.playUntil(p.sequence.hostFault)
}

func (p *diffPlayer) playRest() error { return p.playUntil("") }

func (p *diffPlayer) playUntil(stop string) error {
	for name := p.next(); name != "" && name != stop; name = p.next() {
		if err := p.play(name); err != nil {
			p.isOver = true
			return fmt.Errorf("step %d, %s: %w", len(p.played)+1, name, err)
		}
	}
	return nil
}

// next returns the step to play, or "" at the end.
func (p *diffPlayer) next() string {
	s, index := p.sequence, len(p.played)
	hasNoReference := p.side == diffVirtlvm && index == len(p.reference)
	switch {
	case p.isOver, hasNoReference:
		return ""
	case index < len(s.steps):
		return s.steps[index]
	case s.author == nil:
		return ""
	}
	name := s.author.next(s.steps, p.now)
	if name != "" {
		s.steps = append(s.steps, name)
	}
	return name
}

// play runs one step. The sequence ends at its first difference, after which the guests cannot be compared.
func (p *diffPlayer) play(name string) error {
	step, err := p.operate(name)
	if err != nil {
		return err
	}
	if step.outcome == diffMissed {
		p.played = append(p.played, step)
		p.isOver = true
		return nil
	}
	hasMoved := step.outcome == diffSucceeded && slices.Contains([]string{"migrate", "migrate_p2p", "migrate_offline"}, name)
	if hasMoved {
		p.home, p.peer = p.peer, p.home
	}
	if err := p.observe(step.outcome); err != nil {
		return fmt.Errorf("after %q: %w", step.output, err)
	}
	step.after = p.now
	if p.side == diffVirtlvm {
		plain := p.reference[len(p.played)]
		p.isOver = diffBetween(plain, step) != "" || diffHaveParted(plain, step)
	}
	p.played = append(p.played, step)
	return nil
}

func (p *diffPlayer) operate(name string) (diffStep, error) {
	if name == p.sequence.hostFault { // the batch has injected it
		return diffStep{name: name, outcome: diffSucceeded}, nil
	}
	r, err := p.home.Run(p.e.ctx, p.script("op_"+name+" 2>&1"))
	step := diffStep{name: name, outcome: diffFailed, output: r.Output()}
	switch r.Exit {
	case 0:
		step.outcome = diffSucceeded
	case diffMissedStatus:
		step.outcome = diffMissed
	}
	return step, err
}

// observe reads the guest's state, and its data if it runs. With virtlvm, it waits for the state that plain libvirt had.
func (p *diffPlayer) observe(outcome diffOutcome) error {
	if err := p.describe(); err != nil {
		return err
	}
	if p.side == diffVirtlvm {
		if err := p.catchUp(p.reference[len(p.played)], outcome); err != nil {
			return err
		}
	}
	if !p.now.isRunning() {
		return nil
	}
	command := "exercise"
	for _, d := range p.now.disks {
		command += " " + d.device()
	}
	log, err := p.must(command)
	p.now.data = append(parseDiffData(log, p.now.targets()), fmt.Sprint("memory=", p.now.memory))
	return err
}

// catchUp is no error if the state stays different, because the comparison reports that.
func (p *diffPlayer) catchUp(plain diffStep, outcome diffOutcome) error {
	isBehind := func() bool { return !plain.after.isOff() && p.now.state != plain.after.state }
	if outcome != plain.outcome || !isBehind() {
		return nil
	}
	err := cluster.Eventually(p.e.ctx, patience, func() error {
		if err := p.describe(); err != nil {
			return err
		}
		if isBehind() {
			return fmt.Errorf("%s is %s", p.guest, p.now.state)
		}
		return nil
	})
	if err != nil {
		return p.describe()
	}
	return nil
}

func (p *diffPlayer) describe() error {
	text, err := p.must("remove_unused_files; describe")
	if err != nil {
		return err
	}
	now, err := parseDiffState(text)
	if err != nil {
		return err
	}
	p.now = now
	return nil
}

func (p *diffPlayer) must(command string) (string, error) {
	return p.home.Must(p.e.ctx, p.script(command))
}

// script precedes a command with the variables and functions of testdata/differential-guest.sh.
func (p *diffPlayer) script(command string) string {
	var layers []string
	if len(p.now.disks) > 0 {
		layers = p.now.vda().layers()
	}
	return fmt.Sprintf("side=%s guest=%s peer=%s step=%d state='%s' disks=(%s) layers=(%s) checkpoints=(%s); . %s; %s",
		p.side, p.guest, p.peer.Name, len(p.played)+1, p.now.state,
		strings.Join(p.now.targets(), " "), strings.Join(layers, " "), strings.Join(p.now.checkpoints, " "), diffScriptPath, command)
}

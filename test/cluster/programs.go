package cluster

import (
	"context"
	"strings"
	"sync"

	"virtlvm/internal/base/run"
)

// programs records the programs that a host runs.
type programs struct {
	mu  sync.Mutex
	ran map[string]int
	// traced are the command lines that ran on behalf of a traced context.
	traced []string
}

// noting is a Runner that records what it runs.
func (p *programs) noting(r run.Runner) run.Runner { return notingRunner{p, r} }

type notingRunner struct {
	programs *programs
	run.Runner
}

func (n notingRunner) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	n.programs.mu.Lock()
	if n.programs.ran == nil {
		n.programs.ran = map[string]int{}
	}
	n.programs.ran[cmd.Name]++
	if ctx.Value(TracedKey{}) != nil {
		n.programs.traced = append(n.programs.traced, strings.Join(cmd.Argv(), " "))
	}
	n.programs.mu.Unlock()
	return n.Runner.Run(ctx, cmd)
}

// Take returns the programs that have run since the last call.
func (p *programs) Take() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	ran := p.ran
	p.ran = nil
	return ran
}

// TracedKey is the context key that marks the calls of commands; see Cluster.Traced.
type TracedKey struct{}

// TakeTraced returns the traced command lines since the last call.
func (p *programs) TakeTraced() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	traced := p.traced
	p.traced = nil
	return traced
}

package cluster

import (
	"context"
	"strings"
	"sync"

	"virtlvm/internal/base/run"
)

// counts counts events by name.
type counts struct {
	mu     sync.Mutex
	byName map[string]int
}

func (c *counts) note(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = map[string]int{}
	}
	c.byName[name]++
}

// Take returns the counts since the last call.
func (c *counts) Take() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := c.byName
	c.byName = nil
	return taken
}

// programs records the programs that a host runs.
type programs struct {
	counts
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
	n.programs.note(cmd.Name)
	n.programs.mu.Lock()
	if ctx.Value(TracedKey{}) != nil {
		n.programs.traced = append(n.programs.traced, strings.Join(cmd.Argv(), " "))
	}
	n.programs.mu.Unlock()
	return n.Runner.Run(ctx, cmd)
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

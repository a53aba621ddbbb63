package newvolumes

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
)

// output is the observed state of a destination.
type output struct {
	name   string
	state  dest.State
	volume model.Volume
}

type observed []output

func (p Product) observe(ctx context.Context) (all observed, _ error) {
	for _, out := range p.Outputs {
		state, volume, err := out.State(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, output{name: out.String(), state: state, volume: volume})
	}
	return all, nil
}

// anyCommittedBy reports whether an output has lost the incomplete tag of the command with a key.
func (all observed) anyCommittedBy(key string) bool {
	return slices.ContainsFunc(all, func(o output) bool { return o.state != dest.Absent && !o.volume.HasTag(model.TagIncomplete+key) })
}

func (all observed) in(states ...dest.State) observed {
	return slices.DeleteFunc(slices.Clone(all), func(o output) bool { return !slices.Contains(states, o.state) })
}

func (all observed) String() string {
	var names []string
	for _, o := range all {
		names = append(names, o.name)
	}
	return strings.Join(names, ", ")
}

// Judge judges a command whose executor is unavailable by the tags of its outputs, which every host can read.
func (p Product) Judge(ctx context.Context, d deps.Deps, a *kind.Attempt) error {
	if len(p.Outputs) == 0 {
		return kind.NeverAcknowledged(a.Command, "whether it could "+p.Action)
	}
	outputs, err := p.observe(ctx)
	if err != nil {
		return err
	}
	unknown := outputs.in(dest.Unknown)
	complete := outputs.in(dest.Complete)
	incomplete := outputs.in(dest.Incomplete)
	foreign := outputs.in(dest.Foreign)

	switch {
	case len(unknown) > 0:
		return kind.Undecided("%s is unavailable, so it cannot be determined whether %s was written; "+
			"check it, then run 'virtlvm command resolve ID'", a.Executor, unknown)
	case len(complete) > 0 && len(incomplete) > 0:
		return kind.Undecided("the guest is defined on %s, which completes the command when it returns", a.Executor)
	case len(complete) > 0:
		return p.done(a)
	case len(foreign) > 0 && len(incomplete) == 0:
		return p.failed("%s became unavailable, and another command has since modified %s", a.Executor, foreign)
	case len(incomplete) == 0:
		return p.failed("%s became unavailable before it created anything", a.Executor)
	}

	first := incomplete[0].volume
	if err := d.Locking().LeftByExecutor(ctx, a.Command, first); err != nil {
		return kind.Undecided("the command may still be running: %v", err)
	}
	return kind.Failed("cannot %s: %s is unavailable, and these volumes are incomplete: %s; "+
		"unless it returns, overwrite them, or remove each as in %s",
		p.Action, a.Executor, incomplete, api.Advise("virtlvm volume delete %s", first.Name()))
}

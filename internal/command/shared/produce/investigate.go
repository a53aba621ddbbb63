package produce

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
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

func (p Product) observe(ctx context.Context) (all observed, err error) {
	for _, out := range p.Outputs {
		o := output{name: out.String()}
		if o.state, o.volume, err = out.State(ctx); err != nil {
			return nil, err
		}
		all = append(all, o)
	}
	return all, nil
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

// Investigate judges a command whose executor is unavailable by the tags of its outputs, which every host can read.
func (p Product) Investigate(ctx context.Context, d deps.Deps, c command.Command) (command.Verdict, error) {
	if len(p.Outputs) == 0 {
		return deps.NeverAcknowledged(c, "whether it could "+p.Action), nil
	}
	outputs, err := p.observe(ctx)
	if err != nil {
		return command.Verdict{}, err
	}
	complete, left := outputs.in(dest.Complete), outputs.in(dest.Incomplete)
	switch unknown := outputs.in(dest.Unknown); {
	case len(unknown) > 0:
		return deps.NotYet("%s is unavailable, so it cannot be determined whether %s was written; "+
			"check it, then run 'virtlvm command resolve ID'", c.Executor, unknown), nil
	case len(complete) > 0 && len(left) > 0:
		return deps.NotYet("the guest is defined on %s, which completes the command when it returns", c.Executor), nil
	case len(complete) > 0:
		return deps.Done("%s", p.Success), nil
	case len(outputs.in(dest.Foreign)) > 0 && len(left) == 0:
		return p.failed(c.Executor + " became unavailable, and another command has since modified " + outputs.in(dest.Foreign).String()), nil
	case len(left) == 0:
		return p.failed(c.Executor + " became unavailable before it created anything"), nil
	}
	if err := d.LeftByExecutor(ctx, c, left[0].volume); err != nil {
		return deps.NotYet("the command may still be running: %v", err), nil
	}
	return p.failed(fmt.Sprintf("%s is unavailable, and these volumes are incomplete: %s; "+
		"unless it returns, overwrite them, or remove each as in %s",
		c.Executor, left, api.Advise("virtlvm volume delete %s", left[0].volume.Name()))), nil
}

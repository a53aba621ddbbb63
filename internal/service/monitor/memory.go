package monitor

import (
	"context"

	"virtlvm/internal/base/alarm"
)

// memory reports that the guests of this host have more memory than its limit.
func (g Guests) memory(context.Context) ([]*alarm.Problem, error) {
	here := g.Placement
	here.Observe = g.Recent
	load, err := here.Load()
	if excess := load.Overcommit(); excess != "" {
		return []*alarm.Problem{alarm.Overcommitted.Raise(alarm.About{Detail: excess})}, nil
	}
	return nil, err
}

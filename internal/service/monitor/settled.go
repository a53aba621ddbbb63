package monitor

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/model"
)

type finder = func(context.Context) ([]*alarm.Problem, error)

// settled holds back a new problem of a guest while a command on any host works on that guest, because the steps of a command pass
// through states that would be faults if they lasted. It is for the sources that look ahead, whose next pass comes in time.
func (g Guests) settled(find finder) finder {
	raised := map[string]bool{}
	return func(ctx context.Context) ([]*alarm.Problem, error) {
		began := g.Now()
		problems, err := find(ctx)
		if err != nil {
			return nil, err
		}

		commands := lazy.Value(func() []api.Command { return g.AllCommands(ctx) })
		kept := map[string]bool{}
		problems = slices.DeleteFunc(problems, func(p *alarm.Problem) bool {
			if p == nil {
				return true
			}
			key := p.On(g.Host).Key
			guests := append([]string{p.Guest}, p.Objects...)
			kept[key] = raised[key] || !slices.ContainsFunc(commands(), func(c api.Command) bool { return worksOn(c, guests, began) })
			return !kept[key]
		})
		raised = kept
		return problems, nil
	}
}

// worksOn reports whether a command has been at work on one of the guests since a time. One that needs an administrator is not.
func worksOn(c api.Command, guests []string, since time.Time) bool {
	isCurrent := c.Finished.IsZero() || c.Finished.After(since)
	isAbandoned := c.State == string(model.StateReconcileSkip)
	onlyReads := slices.Contains([]string{api.KindBackupCreate, api.KindBackupVerify, api.KindBackupCopy, api.KindBackupTest}, c.Kind)
	if !isCurrent || isAbandoned || onlyReads { // backups can last all night
		return false
	}
	return slices.ContainsFunc(c.Targets, func(target string) bool { return slices.Contains(guests, target) })
}

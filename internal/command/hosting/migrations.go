package hosting

import (
	"cmp"
	"context"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
)

// migrations returns a batch that migrates guests. record, if set, updates the host's mark before the first one.
func migrations(c cluster, record func(*placement.Mark, batchPlan, time.Time)) batch {
	k := batch{cluster: c, refused: &sync.Map{}, action: action{
		noun: "migration", verb: "move", ongoing: "migrating", past: "migrated",
		request: func(p batchPlan, m move) api.CommandRequest {
			return command.NewRequest(api.KindGuestMigrate, m.From, api.MigrateArgs{
				Guest: m.Guest, To: m.To, Persistent: m.Persistent, UndefineSource: m.Undefine, AutoConverge: p.AutoConverge, MaxDowntime: p.MaxDowntime, Bandwidth: p.Bandwidth,
			})
		},
		// Parallel migrations can fail merely because they overload a host.
		retries: func(p batchPlan) bool { return p.Parallel > 1 && len(p.Moves) > 1 },
	}}
	if record != nil {
		k.prepare = func(_ context.Context, _ command.Command, p batchPlan) error {
			return k.updateMark(func(m *placement.Mark) { record(m, p, k.Now()) })
		}
	}
	return k
}

func (k batch) newPlan(host string, parallel int, each api.MigrateArgs) (batchPlan, error) {
	const most = 64
	switch {
	case host != k.Host:
		return batchPlan{}, deps.BadRequest("the command for host %q cannot run on %s; omit --host", host, k.Host)
	case parallel < 0 || parallel > most:
		return batchPlan{}, deps.BadRequest("invalid number of parallel migrations %d; specify 1 to %d", parallel, most)
	}
	return batchPlan{Host: host, Parallel: cmp.Or(parallel, api.DefaultParallelMigrations), AutoConverge: each.AutoConverge, MaxDowntime: each.MaxDowntime, Bandwidth: each.Bandwidth},
		cmp.Or(deps.CheckBandwidth(each.Bandwidth), deps.CheckDowntime(each.MaxDowntime))
}

func placeOn(host string) (string, error) {
	if err := api.CheckHostName(host); err != nil {
		return "", deps.BadRequest("%v", err)
	}
	return host, nil
}

// preview returns why a migration would be refused.
func (k batch) preview(ctx context.Context, p batchPlan, m move) error {
	_, err := k.Commands().Preview(ctx, k.request(p, m))
	return err
}

func (k batch) updateMark(change func(*placement.Mark)) error {
	file := k.Placement().Mark
	mark, err := file.Read()
	if err != nil {
		return err
	}
	change(&mark)
	return file.Write(mark)
}

// Result implements deps.Command.
func (k batch) Result(ctx context.Context, c command.Command, p batchPlan) any {
	times := map[string]api.MoveResult{}
	if c.Executor == k.Host {
		t, _ := k.tally(ctx, c, p) // the times are optional
		for _, m := range t.moved {
			times[m.UUID] = m.result
		}
	}
	r := api.HostResult{Host: p.Host, Guests: []api.MigratedGuest{}}
	for _, m := range p.Moves {
		if m.planned() {
			r.Guests = append(r.Guests, api.MigratedGuest{Guest: m.Guest, From: m.From, To: m.To, Duration: times[m.UUID].Duration, Downtime: times[m.UUID].Downtime})
		}
	}
	return r
}

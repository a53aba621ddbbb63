package bulk

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
)

const (
	// spareWorkers are the workers of libvirt that migrations leave free. Each occupies one on the source throughout, and on
	// the destination during its hooks. Without a free one, a guest stays paused at the end of its migration, and no thin
	// volume is monitored.
	spareWorkers = 4
	// loginsAtOnce stays below the 10 simultaneous logins from which sshd drops connections (MaxStartups).
	loginsAtOnce = 8
)

// Migrations returns a batch that migrates guests. record, if set, updates the host's mark before the first one.
func Migrations(c locate.Locator, record func(*placement.Mark, Plan, time.Time)) Batch {
	k := New(c, Action{
		Noun: "migration", Verb: "move", Ongoing: "migrating", Past: "migrated",
		Request: func(p Plan, m Move) api.CommandRequest {
			return command.NewRequest(api.KindGuestMigrate, m.From, api.MigrateArgs{
				Guest: m.Guest, To: m.To, Persistent: m.Persistent, UndefineSource: m.Undefine, With: m.With,
				MigrationOptions: p.MigrationOptions,
			})
		},
		Check: func(ctx context.Context, _ command.Command, p Plan, m Move) error {
			return checkDestination(ctx, c.Deps, p, m.To)
		},
		// Parallel migrations can fail merely because they overload a host.
		Retries: func(p Plan) bool { return p.Parallel > 1 && len(p.Moves) > 1 },
		Burst:   loginsAtOnce,
	})
	if record != nil {
		k.Prepare = func(_ context.Context, _ command.Command, p Plan) error {
			return k.UpdateMark(func(m *placement.Mark) { record(m, p, k.Now()) })
		}
	}
	return k
}

// checkDestination refuses a destination that has left the placement since the plan was made. One that does not answer is left to
// the migration.
func checkDestination(ctx context.Context, d deps.Deps, p Plan, destination string) error {
	if destination != d.Host {
		hello, err := api.CallHello.Do(ctx, d.Peers, destination, api.None{})
		if err == nil && hello.Drained {
			return fmt.Errorf("its destination %s has been drained meanwhile", destination)
		}
	}
	if p.atShutdown() {
		return checkStaysUp(ctx, d.Peers, destination)
	}
	return nil
}

// NewPlan validates the options of a batch of migrations, and returns its plan without moves.
func (k Batch) NewPlan(ctx context.Context, host string, parallel int, each api.MigrationOptions) (Plan, error) {
	const most = 64
	switch {
	case host != k.Host:
		return Plan{}, refuse.BadRequest("the command for host %q cannot run on %s; omit --host", host, k.Host)
	case parallel < 0 || parallel > most:
		return Plan{}, refuse.BadRequest("invalid number of parallel migrations %d; specify 1 to %d", parallel, most)
	}
	parallel = cmp.Or(parallel, api.DefaultParallelMigrations)
	workers := maxWorkers(os.DirFS(k.Resolver.Root + "/"))
	usable := max(1, workers-spareWorkers)
	if parallel > usable {
		parallel = usable
		api.Warn(ctx, api.WarnOther, k.Host, "only %d guests migrate at once, because libvirt has %d workers; "+
			"for more, raise max_workers in libvirtd.conf or virtqemud.conf on all hosts", parallel, workers)
	}
	previews := guestcheck.PartPreviews + rand.Text()
	return Plan{Host: host, Parallel: parallel, MigrationOptions: each, previews: previews}, refuse.InvalidMigration(each)
}

// maxWorkers returns the size of the thread pool of libvirt's daemon. Only the file of the daemon in use is expected to set it.
func maxWorkers(root fs.FS) int {
	for _, daemon := range []string{"virtqemud", "libvirtd"} {
		conf, _ := fs.ReadFile(root, "etc/libvirt/"+daemon+".conf") //nolint:errcheck // it is optional
		if m := regexp.MustCompile(`(?m)^\s*max_workers\s*=\s*(\d{1,6})`).FindSubmatch(conf); m != nil {
			n, _ := strconv.Atoi(string(m[1])) //nolint:errcheck // it consists of digits
			return n
		}
	}
	return 20
}

// Preview returns why a migration would be refused.
func (k Batch) Preview(ctx context.Context, p Plan, m Move) error {
	_, err := k.Commands().Preview(k.ForPreviews(ctx, p), k.Request(p, m))
	return err
}

// ForPreviews returns a context in which the questions about the moves of a new plan share one survey of each host. Each migration
// makes its own plan when it is submitted.
func (k Batch) ForPreviews(ctx context.Context, p Plan) context.Context {
	return k.Batches.JoinBatch(ctx, k.Host, p.previews)
}

// UpdateMark changes this host's placement mark.
func (k Batch) UpdateMark(change func(*placement.Mark)) error {
	file := k.Placement().Mark
	mark, err := file.Read()
	if err != nil {
		return err
	}
	change(&mark)
	return file.Write(mark)
}

// Result lists the planned moves, on the executor with their times.
func (k Batch) Result(ctx context.Context, r *Run) any {
	times := map[string]api.MoveResult{}
	if r.Executor == k.Host {
		t, err := k.collect(ctx, r.Command, r.Plan)
		tolerate.Log(ctx, "read the times of the migrations", err) // the times are optional
		for _, m := range t.Moved {
			times[m.UUID] = m.result
		}
	}
	result := api.HostResult{Host: r.Plan.Host, Guests: []api.MigratedGuest{}}
	for _, m := range r.Plan.Moves {
		if m.Planned() {
			result.Guests = append(result.Guests, api.MigratedGuest{
				Guest: m.Guest, From: m.From, To: m.To, Duration: times[m.UUID].Duration, Downtime: times[m.UUID].Downtime,
			})
		}
	}
	return result
}

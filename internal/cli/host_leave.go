package cli

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/client"
	"virtlvm/internal/config"
)

// leaveGrace is the time for the cancellation of the migrations that have missed the deadline.
const leaveGrace = time.Minute

// leavePause separates two drains.
const leavePause = 2 * time.Second

func (p *program) hostLeaveCommand() *cli.Command {
	return spec{
		name:    "host leave",
		summary: "Migrate the guests of this host while it shuts down",
		text: "virtlvm-shutdown.service runs this command. It does nothing unless the host is shutting down. It waits for other " +
			"commands and repeats failed migrations, until no guest can move " +
			"or `migration.shutdown_deadline` has passed. It leaves the other guests to libvirt-guests. The host is not marked as " +
			"drained, and takes the guests back after its boot.",
		example: "virtlvm host leave",
		flags:   backgroundFlags(),
		local:   true,
		run: func(c *cli.Context, _ []string) error {
			own, err := ask(c, quick, (*client.Client).Version)
			if err != nil {
				return err
			}
			cfg, err := config.Load(config.DefaultPath)
			if err != nil {
				cfg = config.Default() // the daemon keeps its last valid configuration
			}
			var cancel context.CancelFunc // a daemon that hangs must not hold up the shutdown
			c.Context, cancel = context.WithTimeout(c.Context, cfg.Migration.ShutdownDeadline+leaveGrace)
			defer cancel()
			return p.leave(c, own.Host, cfg.Migration.ShutdownDeadline)
		},
	}.command()
}

// leave drains a host that is shutting down, for as long as that can move a guest.
func (p *program) leave(c *cli.Context, host string, deadline time.Duration) error {
	began := time.Now()
	args := api.DrainArgs{Host: host, Shutdown: true}
	reported := ""
	for {
		err := p.submit(c, api.KindHostDrain, args)
		if err == nil || c.Bool("plan") || c.Bool("detach") {
			return err
		}
		if !canLeave(c, args) || !wait.Sleep(c.Context, leavePause) || time.Since(began) >= deadline {
			return err
		}
		if err.Error() != reported && !c.Bool("json") {
			reported = err.Error()
			p.printf("trying again after: %s\n", reported)
		}
		args.Elapsed = int64(time.Since(began).Seconds())
	}
}

// canLeave reports whether another drain is worth trying.
func canLeave(c *cli.Context, args api.DrainArgs) bool {
	plan, err := ask(c, slow, func(conn *client.Client, ctx context.Context) (api.CommandPlan, error) {
		encoded, err := json.Marshal(args)
		if err != nil {
			return api.CommandPlan{}, err
		}
		return conn.Plan(ctx, api.CommandRequest{Kind: api.KindHostDrain, Args: encoded})
	})
	if err != nil {
		return api.MayPass(err)
	}
	return slices.ContainsFunc(plan.Guests, func(g api.PlannedGuest) bool { return g.To != "" })
}

package cli

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config"
)

// leaveGrace is the time for the cancellation of the migrations that have missed the deadline.
const leaveGrace = time.Minute

func (p *program) hostLeaveCommand() *cli.Command {
	return spec{
		name:    "host leave",
		summary: "Migrate the guests of this host while it shuts down",
		text: "virtlvm-shutdown.service runs this command. It does nothing unless the host is shutting down. It migrates what " +
			"can move within `migration.shutdown_deadline`, and leaves the other guests to libvirt-guests. The host is not marked as " +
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
			return p.submit(c, api.KindHostDrain, api.DrainArgs{Host: own.Host, Shutdown: true})
		},
	}.command()
}

package cli

import (
	"cmp"
	"fmt"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) clusterCommand() *cli.Command {
	return noun("cluster", "Change the settings of the cluster; stop, start, balance and restore all guests", p.clusterShowCommand(),
		p.clusterSetCommand(), p.clusterShutdownCommand(), p.clusterStartCommand(), p.clusterBalanceCommand(), p.clusterRestoreCommand())
}

func (p *program) clusterShutdownCommand() *cli.Command {
	return spec{
		name:    "cluster shutdown",
		summary: "Shut down all guests on all hosts",
		text: "Stops the guests, the lowest priority first, and stores their list on the shared storage for `virtlvm cluster start`. " +
			"They are not restarted automatically. If any guest may still be running, the command names it and fails, and you " +
			"can repeat it. It does not power off the hosts. In a terminal, it asks for confirmation.",
		example: "virtlvm cluster shutdown --shutdown-timeout 2m --force",
		flags: backgroundFlags(
			valueFlag("shutdown-timeout", "Wait at most `DURATION` for each guest", "5m"),
			boolFlag("force", "Power off the guests that have not shut down by then; they lose unsaved data"),
			yesFlag(),
		),
		run: func(c *cli.Context, _ []string) error {
			timeout, err := shutdownTimeout(c)
			if err != nil {
				return err
			}
			if c.Bool("force") && p.width > 0 && !c.Bool("json") {
				p.paragraph("", fmt.Sprintf("Each guest first has %d s to shut down; --force powers it off only then.", cmp.Or(timeout, api.DefaultShutdownTimeout)))
			}
			request := api.ShutdownArgs{Timeout: timeout, Force: c.Bool("force")}
			return p.submitLoss(c, api.KindClusterShutdown, request, "the cluster", "Shut down all guests on all hosts?")
		},
	}.command()
}

func (p *program) clusterStartCommand() *cli.Command {
	return spec{
		name:    "cluster start",
		summary: "Start the guests that a cluster shutdown has stopped",
		text: "Starts the guests, the highest priority first, on their former hosts. A registered guest goes to another host if " +
			"necessary. If a guest cannot start, the command names it and fails; repeat it to try again. " +
			"The hosts keep trying to start an HA guest until it runs, or until `virtlvm guest stop`. " +
			"A guest that has been started in any other way since the shutdown is left out.",
		example: "virtlvm cluster start --plan",
		flags:   backgroundFlags(),
		run: func(c *cli.Context, _ []string) error {
			return p.submit(c, api.KindClusterStart, api.ClusterStartArgs{})
		},
	}.command()
}

func (p *program) clusterBalanceCommand() *cli.Command {
	return spec{
		name:    "cluster balance",
		summary: "Mend broken placement rules and even out memory",
		text: "Migrates as few guests as it can, until all guests obey their placement rules and have " +
			"a similar share of each host's memory. Drained hosts receive no guest. virtlvm never balances by itself.",
		example: "virtlvm cluster balance --plan",
		flags:   batchFlags(),
		run: func(c *cli.Context, _ []string) error {
			return p.submit(c, api.KindClusterBalance, api.BalanceArgs{
				Parallel: c.Int("parallel"), MigrationOptions: migrationOptions(c),
			})
		},
	}.command()
}

package cli

import (
	"cmp"
	"fmt"
	"math"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) guestStartCommand() *cli.Command {
	job := guestJob{kind: api.KindGuestStart, parallel: parallelCommands, inTurn: true, forStopped: true, byPriority: true}
	job.arguments = func(c *cli.Context, guest string) (any, error) {
		return api.StartArgs{Guest: guest, On: c.String("on"), DiscardSaved: c.Bool("discard-saved")}, nil
	}
	job.needless = func(c *cli.Context, g api.ClusterGuest, _ bool) string {
		if g.State == "running" && cmp.Or(c.String("on"), g.Host) == g.Host {
			return "it is already running on " + g.Host
		}
		return ""
	}
	job.question = func(c *cli.Context, guests string) string {
		if !c.Bool("discard-saved") {
			return ""
		}
		return fmt.Sprintf("Discard the saved memory of %s? Unsaved data will be lost.", guests)
	}
	return p.forGuests(spec{
		name:    "guest start",
		summary: "Start guests on suitable hosts",
		text: "Starts the guest on the host with the most available memory, among those that define it, are not drained, " +
			"and have its hardware, volume groups, networks and secrets. " +
			"It applies the guest's placement rules; see `virtlvm guest set`. The result gives the verdict on each host. A guest that " +
			"is already running on any host is refused. A guest with a managed-save image resumes on the host that has it. " +
			"You can submit the command on any host.\n\n" +
			"Several guests start by the priorities of `virtlvm ha enable`, and with its delays unless you specify --detach.",
		example: "virtlvm guest start vm1 --on kvm-b",
		flags: backgroundFlags(
			valueFlag("on", "Start the guest on `HOST`", "chosen by placement", "to-host"),
			boolFlag("discard-saved", "Boot the guest instead of resuming it; the memory in its managed-save image is lost"),
		),
	}, job)
}

func (p *program) guestStopCommand() *cli.Command {
	job := stopJob(api.KindGuestStop)
	job.configure = func(c *cli.Context, _ *guestJob) error {
		warnOfTimeout(c)
		return nil
	}
	return p.forGuests(spec{
		name:    "guest stop",
		summary: "Shut down guests, wherever they run",
		text: "Asks the guest to shut down and waits until it has stopped. If it does not stop in time, the command fails " +
			"and the guest keeps running. Stopping a guest that is not running succeeds, and keeps its managed-save image. " +
			"You can submit the command on any host. " + asksUnlessNamed,
		example: "virtlvm guest stop vm1 --shutdown-timeout 10m",
		flags:   stopFlags(),
	}, job)
}

// asksUnlessNamed describes guestJob.trustsNames.
const asksUnlessNamed = "Unless you name each guest, it shows them and asks first in a terminal."

func stopFlags(flags ...cli.Flag) []cli.Flag {
	own := []cli.Flag{boolFlag("force", "Power the guest off immediately; it loses unsaved data"), shutdownTimeoutFlag()}
	return backgroundFlags(append(own, flags...)...)
}

func stopJob(kind string) guestJob {
	job := guestJob{kind: kind, parallel: parallelCommands, trustsNames: true}
	job.arguments = func(c *cli.Context, guest string) (any, error) {
		timeout, err := shutdownTimeout(c)
		return api.StopArgs{Guest: guest, Force: c.Bool("force"), Timeout: timeout}, err
	}
	job.question = func(c *cli.Context, guests string) string { return stopQuestion(c, kind, guests) }
	return job
}

// warnOfTimeout is for the commands in which --timeout is easily taken for --shutdown-timeout.
func warnOfTimeout(c *cli.Context) {
	waitsForShutdown := !c.Bool("force") && !c.IsSet("shutdown-timeout")
	if c.IsSet("timeout") && waitsForShutdown && !c.Bool("json") {
		warn(c, "--timeout limits each response of virtlvmd; to limit the wait for the shutdown, use --shutdown-timeout")
	}
}

func stopQuestion(c *cli.Context, kind, guests string) string {
	isReboot := kind == api.KindGuestReboot
	switch {
	case isReboot && c.Bool("force"):
		return "Power off and start " + guests + "? Unsaved data will be lost."
	case isReboot:
		return "Reboot " + guests + "?"
	case c.Bool("force"):
		return "Power off " + guests + "? Unsaved data will be lost."
	}
	return "Shut down " + guests + "?"
}

func shutdownTimeoutFlag() cli.Flag {
	return valueFlag("shutdown-timeout", "Wait at most `DURATION` for the shutdown", "5m")
}

func shutdownTimeout(c *cli.Context) (seconds int64, _ error) {
	seconds = int64(math.Ceil(c.Duration("shutdown-timeout").Seconds()))
	if c.IsSet("shutdown-timeout") && seconds < 1 {
		return 0, usageError("--shutdown-timeout must be greater than zero; to power the guest off, use --force")
	}
	return seconds, nil
}

// batchFlags adds the options of the commands that migrate several guests.
func batchFlags(flags ...cli.Flag) []cli.Flag {
	parallel := parallelFlag("Migrate at most `N` guests at a time", api.DefaultParallelMigrations)
	return migrationFlags("each migration", append(flags, parallel)...)
}

func drainQuestion(c *cli.Context, args []string) string {
	if !c.Bool("restart") {
		return ""
	}
	return "Shut down the guests of " + args[0] + ", and start them on other hosts?"
}

func (p *program) hostDrainCommand() *cli.Command {
	return p.destructive(drainQuestion, spec{
		name:    "host drain",
		args:    "HOST",
		summary: "Migrate all guests away from a host",
		text: "Takes HOST out of placement, even across reboots, and migrates its running guests live to the other hosts. " +
			"A guest that is defined on HOST is also defined on its destination. --plan shows each destination, and the " +
			"guests that cannot move. If any guest is left behind, the command names it and fails; HOST remains drained, " +
			"and you can repeat the command. You can submit it on any host.\n\n" +
			"--restart is for a host that has lost the network, but not the storage. The request then travels through the shared " +
			"storage. HOST shuts down each registered guest that another host can run, and the others boot them. " +
			"In a terminal, it asks first.",
		example: "virtlvm host drain kvm-a --plan",
		flags: batchFlags(
			valueFlag("to-host", "Migrate all guests to `HOST`", "chosen for each guest"),
			boolFlag("restart", "Stop the guests and start them on other hosts, without using the network"),
			valueFlag("shutdown-timeout", "With --restart, power a guest off after `DURATION`", "2m"),
		),
		run: func(c *cli.Context, args []string) error {
			if c.Bool("restart") {
				return p.evacuate(c, args[0])
			}
			if c.IsSet("shutdown-timeout") {
				return misuse(c, "--shutdown-timeout requires --restart")
			}
			return p.submit(c, api.KindHostDrain, api.DrainArgs{
				Host: args[0], To: c.String("to-host"), Parallel: c.Int("parallel"), MigrationOptions: migrationOptions(c),
			})
		},
	})
}

func (p *program) evacuate(c *cli.Context, host string) error {
	if c.IsSet("to-host") || c.IsSet("parallel") || migrationOptions(c) != (api.MigrationOptions{}) {
		return misuse(c, "--restart migrates nothing, so it takes no options for migrations")
	}
	timeout, err := shutdownTimeout(c)
	if err != nil {
		return err
	}
	return p.submit(c, api.KindHostEvacuate, api.EvacuateHostArgs{Host: host, Timeout: timeout})
}

func (p *program) hostRestoreCommand() *cli.Command {
	return spec{
		name:    "host restore",
		args:    "HOST",
		summary: "Return a drained host to service",
		text: "Makes HOST available for placement, and migrates back the guests that `virtlvm host drain` moved, from " +
			"wherever they run now. Guests that have stopped are not started. If a guest cannot return, the command " +
			"names it and fails; repeat the command to try again. You can submit it on any host.",
		example: "virtlvm host restore kvm-a",
		flags:   batchFlags(),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindHostRestore, api.HostRestoreArgs{
				Host: args[0], Parallel: c.Int("parallel"), MigrationOptions: migrationOptions(c),
			})
		},
	}.command()
}

// guestPlan prints the plan of a command that starts, stops or migrates guests.
func (p *program) guestPlan(plan api.CommandPlan) error {
	p.printf("\n")
	p.bullets("WARNINGS", plan.Notes)
	if len(plan.Guests) == 0 {
		verbs := map[string]string{api.KindClusterShutdown: "stop", api.KindClusterStart: "start", api.KindClusterRestore: "restore"}
		p.printf("no guests to %s\n", cmp.Or(verbs[plan.Kind], "migrate"))
		return nil
	}
	err := p.table("GUEST|FROM|TO|REASON", collect(plan.Guests, func(g api.PlannedGuest) []string { return []string{g.Guest, g.From, g.To, g.Reason} }))
	if hosts := plan.Guests[0].Hosts; err == nil && plan.Kind == api.KindGuestStart && len(hosts) > 1 {
		p.printf("\n")
		return p.table("HOST|SUITABLE|REASON", collect(hosts, func(v api.HostVerdict) []string {
			return []string{v.Host, map[bool]string{true: api.Yes, false: api.No}[v.Fit], v.Reason}
		}))
	}
	return err
}

package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) selftestCommand() *cli.Command {
	return spec{
		name:    "selftest",
		summary: "Test the cluster with a temporary guest",
		text: "Creates a guest with 64 MiB of memory and a thin disk, which writes numbers to that disk. The test lets the volume " +
			"grow, migrates the guest between all hosts, tries to start it twice, and restores a snapshot and a backup. It then " +
			"checks that no write was lost. It needs no image, and touches no other guest. Everything is removed at the end, also " +
			"after Ctrl-C or a crash. With more than six hosts, the guest visits each host once. Run it as root.",
		example: "virtlvm selftest",
		flags: []cli.Flag{
			valueFlag("vg", "Create the guest's disk in `VG`", "the first shared volume group"),
			boolFlag("last", "Show the result of the last test instead"),
			planFlag(),
		},
		run: func(c *cli.Context, _ []string) error {
			args := api.SelftestArgs{VG: c.String("vg")}
			switch {
			case c.Bool("last"):
				return p.lastSelftest(c)
			case c.Bool("plan"):
				return p.submit(c, api.KindClusterSelftest, args)
			}
			return p.runSelftest(c, args)
		},
	}.command()
}

func (p *program) lastSelftest(c *cli.Context) error {
	r, err := ask(c, quick, (*client.Client).Selftest)
	if err != nil {
		return err
	}
	if !c.Bool("json") {
		p.printf("Self-test of %s, started at %s:\n", cell(r.Host), stamp(r.Started))
		p.selftestSteps(r.Steps)
	}
	return p.selftestVerdict(c, r)
}

// runSelftest talks to the executor itself, which has the steps.
func (p *program) runSelftest(c *cli.Context, args api.SelftestArgs) error {
	conn, done, err := connect(c)
	if err != nil {
		return err
	}
	defer done()
	interrupted := c.Context
	c.Context = context.WithoutCancel(interrupted) // an interrupt must not lose the command's ID
	doc, _ := json.Marshal(args)                   // plain data
	command, err := limited(c, slow, func(ctx context.Context) (api.Command, error) {
		return conn.Run(ctx, api.CommandRequest{Kind: api.KindClusterSelftest, Args: doc})
	})
	if err != nil {
		return err
	}
	var r api.SelftestResult
	for id, answered := command.ID, time.Now(); ; time.Sleep(p.pause) {
		if interrupted.Err() != nil {
			signal.Reset(syscall.SIGINT, syscall.SIGTERM) // another one ends the program; the clean-up goes on
			interrupted = context.WithoutCancel(interrupted)
			p.cancelSelftest(c, conn, id)
		}
		now, err := limited(c, quick, func(ctx context.Context) (api.Command, error) { return conn.FreshCommand(ctx, id) })
		if err == nil {
			command, answered = now, time.Now()
			r = p.followSelftest(c, conn, id, r)
		} else if api.KindOf(err) != api.KindUnreachable || time.Since(answered) > reconnectTimeout {
			return err
		}
		if !command.Finished.IsZero() {
			break
		}
	}
	if r.Finished.IsZero() {
		return verdict(command)
	}
	if !c.Bool("json") {
		p.warnings(command.Warnings)
	}
	return p.selftestVerdict(c, r)
}

func (p *program) cancelSelftest(c *cli.Context, conn *client.Client, id int64) {
	_, err := limited(c, quick, func(ctx context.Context) (api.Command, error) { return conn.Cancel(ctx, id, api.CancelRequest{}) })
	if err == nil && !c.Bool("json") { // otherwise the test runs to its end
		p.printf("Cancelling the test, and removing its guest.\n")
	}
}

// followSelftest prints the steps of a command that have ended since an earlier result.
func (p *program) followSelftest(c *cli.Context, conn *client.Client, id int64, earlier api.SelftestResult) api.SelftestResult {
	r, err := limited(c, quick, conn.Selftest)
	if err != nil || r.Command != id { // the test has not begun
		return earlier
	}
	if !c.Bool("json") {
		p.selftestSteps(r.Steps[min(len(earlier.Steps), len(r.Steps)):])
		_ = p.out.Flush() // Main reports write errors
	}
	return r
}

func (p *program) selftestSteps(steps []api.SelftestStep) {
	for _, s := range steps {
		p.paragraph(fmt.Sprintf("%s %6.1f s  ", cell(s.State), s.Seconds), s.Name+after(": ", s.Detail))
	}
}

func (p *program) selftestVerdict(c *cli.Context, r api.SelftestResult) error {
	err := show(p, c, r, func(r api.SelftestResult) error {
		switch {
		case r.Finished.IsZero():
			p.printf("The self-test is still running.\n")
		case r.Passed:
			p.printf("The self-test passed in %s.\n", duration(r.Finished.Sub(r.Started)))
		default:
			p.printf("The self-test failed.\n")
		}
		return nil
	})
	if err == nil && !r.Passed && !r.Finished.IsZero() {
		return problemsFound{}
	}
	return err
}

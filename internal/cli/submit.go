package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
)

// backgroundFlags adds the options that all background commands have.
func backgroundFlags(flags ...cli.Flag) []cli.Flag {
	return append(append(flags, planFlag()), journalFlags()...)
}

// journalFlags are the options of background commands that the help describes only once.
func journalFlags() []cli.Flag {
	return []cli.Flag{
		boolFlag("detach", "Print the command ID and return without waiting"),
		valueFlag("deadline", "Treat the command as overdue after `DURATION`; it is investigated, not stopped", "24h"),
		&cli.StringFlag{Name: "on-disconnect", Usage: "`ACTION` if the submitting host is lost or virtlvmd stops: continue or cancel", Value: "continue"},
	}
}

// submit starts a background command and watches it, subject to --plan and --detach.
func (p *program) submit(c *cli.Context, kind string, arguments any) error {
	return p.submitReviewed(c, kind, arguments, asking(p.question))
}

// submitReviewed is submit after a review of the plan. A command that is refused asks nothing.
func (p *program) submitReviewed(c *cli.Context, kind string, arguments any, r review) error {
	req, err := newRequest(c, kind, arguments, "")
	if err != nil {
		return err
	}
	conn, executor, done, err := connectOrigin(c)
	if err != nil {
		return err
	}
	defer done()
	req.Executor = executor

	isDryRun := c.Bool("plan") || c.Bool("print-xml")
	if !isDryRun && !p.needsPlan(c, r) {
		return p.start(c, conn, req)
	}
	plan, err := requestPlan(c, conn, req)
	if err != nil {
		return err
	}
	if c.Bool("print-xml") {
		return show(p, c, plan, p.definition)
	}
	isNeedless := r.isNeedless != nil && r.isNeedless(plan) && !c.Bool("json")
	if isDryRun || isNeedless {
		return show(p, c, plan, func(plan api.CommandPlan) error { return p.reviewedPlan(c, conn, r, plan) })
	}

	if err := p.approve(c, conn, r, plan); err != nil {
		return err
	}
	req, err = req.Confirm(plan.Digest)
	if err != nil {
		return err
	}
	return p.start(c, conn, req)
}

// start submits a request, and watches the command unless --detach is specified.
func (p *program) start(c *cli.Context, conn *client.Client, req api.CommandRequest) error {
	command, err := limited(c, slow, func(ctx context.Context) (api.Command, error) { return conn.Run(ctx, req) })
	switch {
	case err != nil:
		return err
	case c.Bool("detach"):
		return show(p, c, command, func(command api.Command) error {
			p.printf("command %d\n", command.ID)
			return nil
		})
	case req.Executor != "": // the ID belongs to the local journal
		return p.watch(c, conn, command.ID, "")
	}
	return p.watch(c, conn, command.ID, c.String("host"))
}

// newRequest adds the options that all background commands have.
func newRequest(c *cli.Context, kind string, arguments any, executor string) (api.CommandRequest, error) {
	deadline := c.Duration("deadline")
	if c.IsSet("deadline") && deadline < time.Second {
		return api.CommandRequest{}, usageError("--deadline must be at least 1s")
	}
	encoded, err := json.Marshal(arguments)
	return api.CommandRequest{
		Kind: kind, Args: encoded, Executor: executor, OnDisconnect: c.String("on-disconnect"), Timeout: int64(deadline.Seconds()),
	}, err
}

// requestPlan asks what a command would do.
func requestPlan(c *cli.Context, conn *client.Client, req api.CommandRequest) (api.CommandPlan, error) {
	req.AssumeStopped = c.Bool("plan")
	return limited(c, slow, func(ctx context.Context) (api.CommandPlan, error) { return conn.Plan(ctx, req) })
}

// outcome prints the result of a finished command.
func (p *program) outcome(c api.Command) error {
	lines := c.Summary
	if len(lines) == 0 {
		lines = []string{result(c)}
	}
	p.paragraph("", fmt.Sprintf("%s (command %d)", cell(lines[0]), c.ID))
	for _, text := range lines[1:] {
		p.paragraph("  ", text)
	}
	p.warnings(c.Warnings)
	return nil
}

func (p *program) warnings(all []api.Warning) {
	for _, w := range all {
		p.paragraph("warning: ", w.Message)
	}
}

// verdict returns an error unless the command has succeeded.
func verdict(c api.Command) error {
	switch model.CommandState(c.State) {
	case model.StateCompleted, model.StateReconciled:
		if c.Error == "" {
			return nil
		}
		fallthrough
	case model.StateFailed:
		reason := api.Text{Message: cmp.Or(strings.Join(c.Summary, "; "), result(c)), Remedies: c.Remedies}
		return api.Errorf(api.KindFailed, "command %d failed: %s", c.ID, reason)
	}
	return api.Errorf(api.KindUnknown, "command %d has not finished (%s) and its result is unknown; see `%s`",
		c.ID, c.State, api.CommandLine("virtlvm command show %d", c.ID))
}

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// backgroundFlags adds the options that all background commands have.
func backgroundFlags(flags ...cli.Flag) []cli.Flag {
	return append(flags,
		planFlag(),
		boolFlag("detach", "Print the command ID and return without waiting"),
		valueFlag("deadline", "Treat the command as overdue after `DURATION`; it is investigated, not stopped", "24h"),
		&cli.StringFlag{Name: "on-disconnect", Usage: "`ACTION` if the submitting host is lost or virtlvmd stops: continue or cancel", Value: "continue"},
	)
}

// submit starts a background command and watches it, subject to --plan and --detach.
func (p *program) submit(c *cli.Context, kind string, arguments any) error {
	if c.Bool("plan") || c.Bool("print-xml") {
		return p.showPlan(c, kind, arguments)
	}
	if err := p.askFirst(c, kind, arguments); err != nil {
		return err
	}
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
	command, err := limited(c, slow, func(ctx context.Context) (api.Command, error) { return conn.Run(ctx, req) })
	switch {
	case err != nil:
		return err
	case c.Bool("detach"):
		return show(p, c, command, func(command api.Command) error {
			p.printf("command %d\n", command.ID)
			return nil
		})
	case executor != "": // the ID belongs to the local journal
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
func requestPlan(c *cli.Context, kind string, arguments any) (api.CommandPlan, error) {
	encoded, err := json.Marshal(arguments)
	if err != nil {
		return api.CommandPlan{}, err
	}
	conn, executor, done, err := connectOrigin(c)
	if err != nil {
		return api.CommandPlan{}, err
	}
	defer done()
	req := api.CommandRequest{Kind: kind, Args: encoded, Executor: executor, OnDisconnect: c.String("on-disconnect")}
	return limited(c, slow, func(ctx context.Context) (api.CommandPlan, error) { return conn.Plan(ctx, req) })
}

// showPlan prints what a command would do.
func (p *program) showPlan(c *cli.Context, kind string, arguments any) error {
	plan, err := requestPlan(c, kind, arguments)
	if err != nil {
		return err
	}
	if c.Bool("print-xml") {
		return show(p, c, plan, p.definition)
	}
	return show(p, c, plan, p.plan)
}

func (p *program) plan(plan api.CommandPlan) error {
	defer p.warnings(slices.DeleteFunc(plan.Warnings, func(w api.Warning) bool { return slices.Contains(plan.Notes, w.Message) }))
	if plan.Kind == api.KindVolumePrune {
		return p.leftoverPlan(plan)
	}
	p.field("runs on", plan.Host)
	if plan.Kind == api.KindBackupPrune || plan.Kind == api.KindBackupDelete {
		return p.prunePlan(plan)
	}
	if plan.Kind == api.KindGuestDelete || plan.Kind == api.KindGuestRename || plan.Kind == api.KindGuestSet {
		return p.guestChangePlan(plan)
	}
	batches := []string{
		api.KindHostDrain, api.KindHostRestore, api.KindClusterBalance, api.KindClusterShutdown, api.KindClusterStart, api.KindClusterRestore,
	}
	if (len(plan.Guests) > 0 && plan.Kind != api.KindBackupRestore) || slices.Contains(batches, plan.Kind) {
		return p.guestPlan(plan)
	}
	rows, total := [][]string{}, int64(0)
	for _, v := range plan.Volumes {
		total += v.Bytes
		rows = append(rows, []string{v.Volume, v.Guest, v.Disk, v.Tier, v.To, api.FormatSize(v.Bytes), v.Reason})
	}
	copies := len(rows) > 0 || plan.Kind == api.KindGuestMigrate || plan.Kind == api.KindGuestMove
	if !copies && len(plan.Notes) == 0 {
		p.field("note", "the command would be accepted")
	}
	if copies {
		p.field("to copy", exactSize(total))
	}
	for _, note := range plan.Notes {
		p.field("note", cell(note))
	}
	if !copies {
		return nil
	}
	p.printf("\n")
	return p.table("VOLUME|GUEST|DISK|TIER|TO|COPY|REASON", rows)
}

func (p *program) definition(plan api.CommandPlan) error {
	p.printf("%s\n", plan.Definition)
	return nil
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
		return api.Errorf(api.KindInternal, "command %d failed: %s", c.ID, cmp.Or(strings.Join(c.Summary, "; "), result(c)))
	}
	return api.Errorf(api.KindUnknown, "command %d has not finished (%s) and its result is unknown; see `virtlvm command show %d`", c.ID, c.State, c.ID)
}

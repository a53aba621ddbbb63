package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// guestJob declares a background command that can run for several guests.
type guestJob struct {
	kind string
	// arguments returns those of the command for one guest.
	arguments func(c *cli.Context, guest string) (any, error)
	// configure, if set, first completes the job from the options, which are thus read only once.
	configure func(c *cli.Context, job *guestJob) error
	// needless returns why there is nothing to do for one of several guests, or "". named is false if a pattern or option has selected it.
	needless func(c *cli.Context, g api.ClusterGuest, named bool) string
	// needlessIfMissing, if set, is needless for a guest whose command was refused because something was not found.
	needlessIfMissing func(c *cli.Context, conn *client.Client, guest string) string
	// selected, if set, learns all selected guests before anything is done for any of them, and can refuse them.
	selected func(*cli.Context, []api.ClusterGuest) error
	// question, if it returns any text, is asked in a terminal. guests is "guest NAME", or "these N guests".
	question func(c *cli.Context, guests string) string
	// trustsNames is set if the question is omitted when the user has named each guest.
	trustsNames bool
	// asksAboutLosses is set if it is asked even then, for a plan that loses something.
	asksAboutLosses bool
	// annotate is that of a review.
	annotate func(c *cli.Context, conn *client.Client, plan *api.CommandPlan)
	// deletes is set if the plans of several guests are always shown first. Such a command has no --all.
	deletes bool
	// forStopped is set if the guests run on no host, so that --on cannot select them.
	forStopped bool
	// addsTags is set if the command has a --tag of its own, which selects only if there is no argument.
	addsTags bool
	// byPriority is set if the guests go in the order of an automatic restart, with its delays.
	byPriority bool
	// isRolling is set for `guest reboot --rolling`.
	isRolling bool
	// inTurn is set if each submission must see the previous ones, as placement does.
	inTurn   bool
	parallel int // the default of --parallel
}

// Defaults of guestJob.parallel.
const (
	parallelCommands = 8
	// parallelRemovals is higher, because the daemon combines their calls of LVM.
	parallelRemovals = 16
	parallelCopies   = api.DefaultParallelMigrations
)

// forGuests declares a command that takes one guest, or a selection.
func (p *program) forGuests(s spec, job guestJob) *cli.Command {
	s.filter = job.filter
	s.args = "GUEST..."
	s.flags = slices.Insert(s.flags, len(s.flags)-len(backgroundFlags()), job.flags()...)
	s.run = func(c *cli.Context, arguments []string) error { return p.runForGuests(c, s, job, arguments) }
	return s.command()
}

func (job guestJob) flags() (flags []cli.Flag) {
	if !job.addsTags {
		flags = append(flags, tagFilterFlag("Select"))
	}
	if !job.forStopped {
		flags = append(flags, valueFlag("on", "Select the guests that run on `HOST`", ""))
	}
	if !job.deletes {
		flags = append(flags, boolFlag("all", "Select all guests"))
	}
	flags = append(flags, parallelFlag("Work on at most `N` guests at a time", job.parallel))
	if job.question != nil {
		flags = append(flags, yesFlag())
	}
	return flags
}

func (p *program) runForGuests(c *cli.Context, s spec, job guestJob, arguments []string) error {
	if job.configure != nil {
		if err := job.configure(c, &job); err != nil {
			return err
		}
	}
	sel := selection{filter: job.filter(c), arguments: arguments}
	isOne, err := sel.isOneName(c)
	if err != nil {
		return err
	}
	if isOne && !job.isRolling {
		return p.runForOne(c, job, arguments[0])
	}
	return p.runForSeveral(c, s, job, sel)
}

func parallelFlag(usage string, fallback int) cli.Flag {
	return &cli.IntFlag{Name: "parallel", Usage: usage, Value: fallback, Action: func(_ *cli.Context, n int) error {
		if n < 1 {
			return usageError("--parallel must be at least 1")
		}
		return nil
	}}
}

// severalArguments is spec.arguments for a command of forGuests. The last argument is the destination, unless an option has that.
func (s spec) severalArguments(c *cli.Context) ([]string, error) {
	if s.replacedBy != "" && c.IsSet(s.replacedBy) {
		if c.IsSet(s.destination) {
			return nil, misuse(c, "specify either --%s or --%s", s.destination, s.replacedBy)
		}
		s.destination = ""
		s.trailing = ""
	}
	names := c.Args().Slice()
	filter := s.filter(c)
	fewest := 1
	if filter.isSet() {
		fewest = 0
	}
	mayEndWithDestination := s.destination != "" && !c.IsSet(s.destination) && len(names) > fewest
	if mayEndWithDestination && (s.isDestination == nil || s.isDestination(c, names[len(names)-1])) {
		if err := c.Set(s.destination, names[len(names)-1]); err != nil {
			return nil, err
		}
		names = names[:len(names)-1]
	}
	hasName := slices.ContainsFunc(names, func(name string) bool { return !isPattern(name) })
	switch {
	case filter.hasHost && filter.host == "": // as from an unset shell variable
		return nil, misuse(c, "--on must not be empty")
	case len(names) < fewest:
		return nil, misuse(c, "missing argument")
	case filter.isSet() && hasName, filter.all && len(names)+len(filter.tags) > 0:
		return nil, misuse(c, "select the guests in only one way: by their names, with patterns, --tag and --on, or with --all")
	case len(names) > 1 && slices.Contains(names, ""):
		return nil, misuse(c, "the name of a guest is empty")
	case s.trailing != "" && c.IsSet(s.destination) && c.String(s.destination) == "": // as from an unset shell variable
		return nil, misuse(c, "the snapshot name is empty")
	case s.destination == "" || s.isDestination != nil || strings.HasPrefix(s.trailing, "["):
		return names, nil
	case s.trailing != "" && !c.IsSet(s.destination):
		return nil, misuse(c, "missing argument")
	}
	return names, required(c, s.destination)
}

// runForOne submits and watches the command for one guest.
func (p *program) runForOne(c *cli.Context, job guestJob, guest string) error {
	arguments, err := job.arguments(c, guest)
	if err != nil {
		return err
	}
	return p.submitReviewed(c, job.kind, arguments, job.review(c, []*guestRun{{name: guest}}))
}

// review returns that of the command for some guests.
func (job guestJob) review(c *cli.Context, runs []*guestRun) review {
	areNamed := !slices.ContainsFunc(runs, func(r *guestRun) bool { return r.isMatched })
	isTrusted := job.trustsNames && areNamed
	if job.question == nil || len(runs) == 0 || (isTrusted && !job.asksAboutLosses) {
		return review{}
	}
	names := collect(runs, func(r *guestRun) string { return r.name })
	r := asking(question{job.question(c, "guest "+names[0]), names[0]})
	if len(names) > 1 {
		guests := fmt.Sprintf("these %d guests (%s)", len(names), strings.Join(names, ", "))
		r = asking(question{text: job.question(c, guests)})
	}
	r.annotate = job.annotate
	if always := r.question; isTrusted {
		r.question = func(plan api.CommandPlan) question {
			if len(plan.Losses) == 0 {
				return question{}
			}
			return always(plan)
		}
	}
	return r
}

// runForSelection runs a command for the guests that a function selects. One guest's failure does not stop the others.
func (p *program) runForSelection(c *cli.Context, job guestJob, selection func(api.ClusterGuests) ([]*guestRun, error)) error {
	conn, executor, done, err := connectOrigin(c)
	if err != nil {
		return err
	}
	defer done()
	all, err := limited(c, slow, func(ctx context.Context) (api.ClusterGuests, error) { return conn.ClusterGuests(ctx) })
	if err != nil {
		return err
	}
	runs, err := selection(all)
	if err != nil {
		return err
	}
	return batch{p: p, c: c, job: job, conn: conn, executor: executor, runs: runs}.run()
}

// runForSeveral is runForSelection for a command of forGuests. A selection that may be incomplete is no success.
func (p *program) runForSeveral(c *cli.Context, s spec, job guestJob, sel selection) error {
	if _, err := job.arguments(c, ""); err != nil { // a mistake in the options is reported once
		return err
	}
	if sel.hasHost {
		if err := checkHostOption(c, "on"); err != nil {
			return err
		}
	}
	var err error
	if sel.delegated, err = delegatedGuests(c, job.kind); err != nil {
		return err
	}
	var unlisted []string
	err = p.runForSelection(c, job, func(all api.ClusterGuests) ([]*guestRun, error) {
		if err := s.checkLastArgument(c, all, sel.arguments); err != nil {
			return nil, err
		}
		unlisted = sel.affectedBy(all, all.Unreachable)
		warnOfMissingGuests(c, sel.affectedBy(all, all.Down))
		runs, err := sel.runs(all)
		if err != nil {
			return nil, err
		}
		return runs, job.assess(c, all, runs)
	})
	if err != nil || len(unlisted) == 0 {
		return err
	}
	return api.Errorf(api.KindUnknown, "cannot list the guests of %s, so its unregistered guests were left out; see `virtlvm host list`",
		strings.Join(unlisted, ", "))
}

// assess marks the runs that need nothing or cannot be done, and puts them in their order.
func (job guestJob) assess(c *cli.Context, all api.ClusterGuests, runs []*guestRun) error {
	var selected []api.ClusterGuest
	for _, run := range runs {
		matches := guestsNamed(all, run.name)
		selected = append(selected, matches...)
		if len(matches) > 1 { // a command takes the name, and could reach the wrong one
			run.err = usageError("different guests are named %s; run the command for that name alone, with --host", run.name)
		}
		if len(matches) != 1 {
			continue
		}
		if job.needless != nil {
			run.skipped = job.needless(c, matches[0], !run.isMatched)
		}
		if ha := matches[0].HA; job.byPriority && ha != nil {
			run.priority = ha.Priority
			run.delay = time.Duration(ha.Delay) * time.Second
		}
	}
	slices.SortStableFunc(runs, func(a, b *guestRun) int { return cmp.Compare(b.priority, a.priority) })
	if job.selected == nil {
		return nil
	}
	return job.selected(c, selected)
}

func guestsNamed(all api.ClusterGuests, name string) (named []api.ClusterGuest) {
	for i := range all.Guests {
		if all.Guests[i].Name == name {
			named = append(named, all.Guests[i])
		}
	}
	return named
}

// checkLastArgument refuses a command line whose last argument was probably meant otherwise than it is read.
func (s spec) checkLastArgument(c *cli.Context, all api.ClusterGuests, names []string) error {
	if s.destination == "" || c.NArg() == 0 {
		return nil
	}
	last := c.Args().Get(c.NArg() - 1)
	isDestination := c.NArg() > len(names)
	isGuest := len(guestsNamed(all, last)) > 0
	isHost := slices.ContainsFunc(all.Guests, func(g api.ClusterGuest) bool { return slices.Contains(g.DefinedOn, last) })
	if isDestination && isGuest && s.trailing != "" {
		return misuse(c, "%s is a guest, but the last argument is the name of the snapshot; specify that with --name", last)
	}
	if isDestination && len(matching(all, last)) > 0 {
		return misuse(c, "%s matches guests, but the last argument is read as --%s; specify that option", last, s.destination)
	}
	if !isDestination && !isGuest && (isHost || strings.Contains(last, "/")) {
		return misuse(c, "the destination is specified twice")
	}
	return nil
}

// unlessShutOff is a guestJob.needless for the commands that need a running guest.
func unlessShutOff(_ *cli.Context, g api.ClusterGuest, named bool) string {
	if !named && g.State == api.GuestShutOff {
		return "it is shut off"
	}
	return ""
}

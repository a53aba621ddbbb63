package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// guestJob declares a background command that can run for several guests.
type guestJob struct {
	kind string
	// arguments returns those of the command for one guest.
	arguments func(c *cli.Context, guest string) (any, error)
	// needless returns why there is nothing to do for one of several guests, or "". named is false if a tag has selected it.
	needless func(c *cli.Context, g api.ClusterGuest, named bool) string
	// selected, if set, learns all selected guests before arguments is called for any of them.
	selected func([]api.ClusterGuest)
	// question, if it returns any text, is asked in a terminal. guests is "guest NAME", or "these N guests".
	question func(c *cli.Context, guests string) string
	// annotate is that of a review.
	annotate func(c *cli.Context, conn *client.Client, plan *api.CommandPlan)
	// deletes is set if the plans of several guests are always shown first. Such a command has no --all.
	deletes bool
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

// forGuests declares a command that takes one guest, several, or a tag.
func (p *program) forGuests(s spec, job guestJob) *cli.Command {
	s.several = true
	s.args = "GUEST..."
	added := []cli.Flag{tagFlag("Select the guests that have `TAG`")}
	if !job.deletes {
		added = append(added, boolFlag("all", "Select all guests"))
	}
	added = append(added, parallelFlag("Work on at most `N` guests at a time", job.parallel))
	if job.question != nil {
		added = append(added, yesFlag())
	}
	s.flags = slices.Insert(s.flags, len(s.flags)-len(backgroundFlags()), added...)
	s.run = func(c *cli.Context, names []string) error {
		if len(names) == 1 {
			return p.runForOne(c, job, names[0])
		}
		return p.runForSeveral(c, s, job, names)
	}
	return s.command()
}

func parallelFlag(usage string, fallback int) cli.Flag {
	return &cli.IntFlag{Name: "parallel", Usage: usage, Value: fallback, Action: func(_ *cli.Context, n int) error {
		if n < 1 {
			return usageError("--parallel must be at least 1")
		}
		return nil
	}}
}

// selectsByOption reports whether --tag or --all takes the place of names.
func selectsByOption(c *cli.Context) bool { return c.IsSet("tag") || c.Bool("all") }

// severalArguments is spec.arguments for a command of forGuests. The last argument is the destination, unless an option has that.
func (s spec) severalArguments(c *cli.Context) ([]string, error) {
	names := c.Args().Slice()
	fewest := 1
	if selectsByOption(c) {
		fewest = 0
	}
	mayEndWithDestination := s.destination != "" && !c.IsSet(s.destination) && len(names) > fewest
	if mayEndWithDestination && (s.isDestination == nil || s.isDestination(c, names[len(names)-1])) {
		if err := c.Set(s.destination, names[len(names)-1]); err != nil {
			return nil, err
		}
		names = names[:len(names)-1]
	}
	switch {
	case len(names) < fewest:
		return nil, misuse(c, "missing argument")
	case selectsByOption(c) && len(names) > 0, c.IsSet("tag") && c.Bool("all"):
		return nil, misuse(c, "select the guests in only one way: by their names, with --tag, or with --all")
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
	return p.submitReviewed(c, job.kind, arguments, job.review(c, []string{guest}))
}

// review returns that of the command for some guests.
func (job guestJob) review(c *cli.Context, names []string) review {
	if job.question == nil || len(names) == 0 {
		return review{}
	}
	r := asking(question{job.question(c, "guest "+names[0]), names[0]})
	if len(names) > 1 {
		guests := fmt.Sprintf("these %d guests (%s)", len(names), strings.Join(names, ", "))
		r = asking(question{text: job.question(c, guests)})
	}
	r.annotate = job.annotate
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
func (p *program) runForSeveral(c *cli.Context, s spec, job guestJob, names []string) error {
	if _, err := job.arguments(c, ""); err != nil { // a mistake in the options is reported once
		return err
	}
	var unlisted []string
	err := p.runForSelection(c, job, func(all api.ClusterGuests) ([]*guestRun, error) {
		unlisted = all.Unreachable
		if selectsByOption(c) {
			warnOfMissingGuests(c, all.Down)
		}
		return selectGuests(c, s, job, all, names)
	})
	if err != nil || !selectsByOption(c) || len(unlisted) == 0 {
		return err
	}
	return api.Errorf(api.KindUnknown, "cannot list the guests of %s, so its unregistered guests were left out; see `virtlvm host list`",
		strings.Join(unlisted, ", "))
}

// selectGuests returns a run for each of the names, or for each guest that the options select.
func selectGuests(c *cli.Context, s spec, job guestJob, all api.ClusterGuests, names []string) ([]*guestRun, error) {
	if err := s.checkLastArgument(c, all, names); err != nil {
		return nil, err
	}
	if selectsByOption(c) {
		for _, g := range all.Guests {
			if !lacksTag(c, g.Tags) && !strings.HasPrefix(g.Name, api.TestGuestPrefix) {
				names = append(names, g.Name)
			}
		}
	}
	if len(names) == 0 {
		which := cmp.Or(after("no guest has the tags ", strings.Join(listOption(c, "tag"), ", ")), "there are no guests")
		return nil, notFound("%s%s; see `virtlvm list`", which, after(", but those of these hosts cannot be listed: ", list(all.Unreachable)))
	}

	if job.selected != nil {
		job.selected(slices.DeleteFunc(slices.Clone(all.Guests), func(g api.ClusterGuest) bool { return !slices.Contains(names, g.Name) }))
	}

	var runs []*guestRun
	for i, name := range names {
		if slices.Index(names, name) < i {
			continue
		}
		run := &guestRun{name: name}
		runs = append(runs, run)
		switch matches := guestsNamed(all, name); {
		case len(matches) > 1: // a command takes the name, and could reach the wrong one
			run.err = usageError("different guests are named %s; run the command for that name alone, with --host", name)
		case len(matches) == 1 && job.needless != nil:
			run.skipped = job.needless(c, matches[0], !selectsByOption(c))
		}
	}
	return runs, nil
}

func guestsNamed(all api.ClusterGuests, name string) []api.ClusterGuest {
	return slices.DeleteFunc(slices.Clone(all.Guests), func(g api.ClusterGuest) bool { return g.Name != name })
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

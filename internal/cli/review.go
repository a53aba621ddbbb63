package cli

import (
	"errors"
	"slices"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// question is asked before something is lost.
type question struct {
	text    string
	subject string // what stays unchanged if the user declines; empty for several objects
}

// review says what happens between the plan of a command and its submission. A command whose plan was requested is submitted
// with the digest of that plan, so it does what was shown, or nothing.
type review struct {
	// question returns what is asked in a terminal, or no text if this plan needs no question. It is nil if no plan does.
	question func(api.CommandPlan) question
	// isAnnounced is set if the plan is also printed when nobody is asked.
	isAnnounced bool
	// isNeedless, if set, recognizes a plan that is only printed, because there is nothing to do.
	isNeedless func(api.CommandPlan) bool
	// annotate, if set, adds what the plan's host does not know.
	annotate func(c *cli.Context, conn *client.Client, plan *api.CommandPlan)
}

// asking returns the review that asks a question about every plan, unless that has no text.
func asking(q question) review {
	if q.text == "" {
		return review{}
	}
	return review{question: func(api.CommandPlan) question { return q }}
}

// needsPlan reports whether the plan is requested before the submission.
func (p *program) needsPlan(c *cli.Context, r review) bool {
	return r.isAnnounced || (r.question != nil && p.mayAsk(c))
}

// approve shows a plan and asks, as far as the review wants it. It returns an error if the user declines.
func (p *program) approve(c *cli.Context, conn *client.Client, r review, plan api.CommandPlan) error {
	var q question
	if r.question != nil && p.mayAsk(c) {
		q = r.question(plan)
	}
	if q.text == "" {
		return p.announce(c, conn, r, plan)
	}

	screen, release := p.screen()
	defer release()
	if err := screen.reviewedPlan(c, conn, r, plan); err != nil {
		return err
	}
	screen.printf("\n")
	if !screen.confirm(c, q.text) {
		return q.declined()
	}
	return nil
}

func (q question) declined() error {
	if q.subject == "" {
		return errors.New("cancelled; nothing was changed")
	}
	return errors.New("cancelled; " + q.subject + " was not changed")
}

func (p *program) announce(c *cli.Context, conn *client.Client, r review, plan api.CommandPlan) error {
	if !r.isAnnounced || c.Bool("json") {
		return nil
	}
	if err := p.reviewedPlan(c, conn, r, plan); err != nil {
		return err
	}
	p.printf("\n")
	return p.out.Flush()
}

// reviewedPlan prints a plan, for --plan and before a question.
func (p *program) reviewedPlan(c *cli.Context, conn *client.Client, r review, plan api.CommandPlan) error {
	if r.annotate != nil {
		r.annotate(c, conn, &plan)
	}
	return p.plan(plan)
}

// submitLoss is submit for a command that destroys data of a subject. In a terminal, it asks first.
func (p *program) submitLoss(c *cli.Context, kind string, arguments any, subject, text string) error {
	return p.submitReviewed(c, kind, arguments, asking(question{text, subject}))
}

// destructive declares a command that discards data. In a terminal it first asks the question, unless that is empty.
func (p *program) destructive(text func(c *cli.Context, args []string) string, s spec) *cli.Command {
	run := s.run
	s.flags = slices.Insert(s.flags, len(s.flags)-len(backgroundFlags()), yesFlag())
	s.run = func(c *cli.Context, args []string) error {
		p.question = question{text(c, args), optional(args)}
		return run(c, args)
	}
	return s.command()
}

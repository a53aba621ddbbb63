package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/layout"
)

// defaultWidth applies to a terminal that does not report its size, such as a serial console.
const defaultWidth = 80

func terminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// widthOf returns the width of out, or 0 if it is not a terminal.
func widthOf(out io.Writer) int {
	f, ok := out.(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	if columns, err := strconv.Atoi(os.Getenv("COLUMNS")); width == 0 && err == nil && columns > 0 {
		return columns
	}
	return cmp.Or(width, defaultWidth)
}

// confirm asks a question. Any answer except "y" or "yes" declines, as do Ctrl-C and Ctrl-D.
func (p *program) confirm(c *cli.Context, question string) bool {
	p.printf("%s ", strings.TrimSuffix(layout.Paragraph("", line(question)+" [y/N]", max(p.width-1, 0)), "\n"))
	if c.Err() != nil || p.out.Flush() != nil {
		return false
	}
	answers := make(chan string, 1)
	go func() {
		defer close(answers)
		// A terminal returns one line per read, so the next answer is not consumed.
		if answer, err := bufio.NewReader(p.in).ReadString('\n'); err == nil {
			answers <- strings.ToLower(strings.TrimSpace(answer))
		}
	}()
	select {
	case answer, ok := <-answers:
		if ok {
			return answer == "y" || answer == "yes"
		}
	case <-c.Done():
	}
	p.printf("\n")
	return false
}

// mayAsk is false if --yes or --plan is specified, or if input or output is redirected.
func (p *program) mayAsk(c *cli.Context) bool {
	return !c.Bool("yes") && !c.Bool("plan") && p.width > 0 && terminal(p.in)
}

// question is asked before something is lost.
type question struct {
	text    string
	subject string // what stays unchanged if the user declines
}

// askFirst shows the plan of a command and asks the program's question, if it has one. A command that is refused asks nothing.
func (p *program) askFirst(c *cli.Context, kind string, arguments any) error {
	if p.question.text == "" || !p.mayAsk(c) {
		return nil
	}
	plan, err := requestPlan(c, kind, arguments)
	if err != nil {
		return err
	}
	return p.confirmPlan(c, plan, p.question.subject, p.question.text)
}

// confirmPlan shows a plan, and returns an error unless the user agrees.
func (p *program) confirmPlan(c *cli.Context, plan api.CommandPlan, subject, question string) error {
	if err := p.plan(plan); err != nil {
		return err
	}
	p.printf("\n")
	if !p.confirm(c, question) {
		return fmt.Errorf("cancelled; %s was not changed", subject)
	}
	return nil
}

// submitLoss is submit for a command that destroys data of a subject. In a terminal, it asks first.
func (p *program) submitLoss(c *cli.Context, kind string, arguments any, subject, text string) error {
	p.question = question{text, subject}
	return p.submit(c, kind, arguments)
}

// destructive declares a command that discards data. On a terminal it first asks the question, unless that is empty.
func (p *program) destructive(text func(c *cli.Context, args []string) string, s spec) *cli.Command {
	run := s.run
	s.flags = slices.Insert(s.flags, len(s.flags)-len(backgroundFlags()), yesFlag())
	s.run = func(c *cli.Context, args []string) error {
		p.question = question{text(c, args), optional(args)}
		return run(c, args)
	}
	return s.command()
}

// concise reports whether a view omits what only programs and troubleshooting need.
func (p *program) concise(c *cli.Context) bool { return p.width > 0 && !c.Bool("verbose") }

func verboseFlag() cli.Flag {
	return boolFlag("verbose", "Also show internal details, as when the output is redirected")
}

// warn prints a warning to standard error, so that it does not mix with a list.
func warn(c *cli.Context, text string) { fmt.Fprintln(c.App.ErrWriter, "warning:", cell(text)) }

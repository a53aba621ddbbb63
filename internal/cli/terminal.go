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

// confirmLoss asks before data on a volume is destroyed. question contains one %s for the volume.
func (p *program) confirmLoss(c *cli.Context, volume, question string) error {
	if !p.mayAsk(c) {
		return nil
	}
	label := volume
	if v, err := askCluster(c, getVolume(volume)); err == nil { // otherwise the command reports the problem
		label += " (" + api.FormatSize(cmp.Or(v.VirtualSize, v.Size)) + ")"
	}
	if !p.confirm(c, fmt.Sprintf(question, label)) {
		return fmt.Errorf("cancelled; %s was not changed", volume)
	}
	return nil
}

// destructive declares a command that discards data. On a terminal it first asks the question, unless that is empty.
func (p *program) destructive(question func(c *cli.Context, args []string) string, s spec) *cli.Command {
	run := s.run
	s.flags = slices.Insert(s.flags, len(s.flags)-len(backgroundFlags()), yesFlag())
	s.run = func(c *cli.Context, args []string) error {
		if text := question(c, args); text != "" && p.mayAsk(c) && !p.confirm(c, text) {
			return fmt.Errorf("cancelled; %s was not changed", args[0])
		}
		return run(c, args)
	}
	return s.command()
}

package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"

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
	screen, release := p.screen()
	defer release()
	screen.printf("%s ", strings.TrimSuffix(layout.Paragraph("", line(question)+" [y/N]", max(screen.width-1, 0)), "\n"))
	if c.Err() != nil || screen.out.Flush() != nil {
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
	screen.printf("\n")
	return false
}

// mayAsk is false if --yes or --plan is specified, or if standard input is not a terminal.
func (p *program) mayAsk(c *cli.Context) bool {
	return !c.Bool("yes") && !c.Bool("plan") && terminal(p.in)
}

// screen returns the program that writes to the user's terminal, wherever the output goes.
func (p *program) screen() (screen *program, release func()) {
	if p.width > 0 || !terminal(p.in) {
		return p, func() {}
	}
	_ = p.out.Flush() // the last flush reports it

	// Standard input may be open only for reading, but it is all that a process without a controlling terminal has.
	tty, err := os.OpenFile("/dev/tty", os.O_WRONLY, 0)
	if err != nil {
		tty = p.in
	}
	screen = &program{in: p.in, out: bufio.NewWriter(tty), width: widthOf(tty)}
	return screen, func() {
		_ = screen.out.Flush() // confirm declines if it cannot write
		if tty != p.in {
			_ = tty.Close()
		}
	}
}

// concise reports whether a view omits what only programs and troubleshooting need.
func (p *program) concise(c *cli.Context) bool { return p.width > 0 && !c.Bool("verbose") }

func verboseFlag() cli.Flag {
	return boolFlag("verbose", "Also show internal details, as when the output is redirected")
}

// warn prints a warning to standard error, so that it does not mix with a list.
func warn(c *cli.Context, text string) { fmt.Fprintln(c.App.ErrWriter, "warning:", cell(text)) }

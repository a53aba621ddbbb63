package cli

import (
	"bufio"
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// Control sequences of xterm, which the Linux console also understands or ignores.
const (
	enterScreen = "\x1b[?1049h\x1b[H\x1b[J"
	leaveScreen = "\x1b[?1049l"
	cursorHome  = "\x1b[H"
	eraseLine   = "\x1b[K"
	eraseBelow  = "\x1b[J"
)

// defaultHeight applies to a terminal that does not report its size.
const defaultHeight = 24

// refreshTop draws the ranking until the user ends it. It outlasts a restart of the daemon.
func (p *program) refreshTop(c *cli.Context, ranker *ranker) error {
	ctx, quit := context.WithCancel(c.Context)
	defer quit()
	c.Context = ctx
	defer p.onQuitKey(quit)()
	p.printf("%smeasuring the load", enterScreen)
	defer p.printf("%s", leaveScreen)

	for interval := firstInterval; ; interval = refreshInterval {
		if err := p.out.Flush(); err != nil {
			return err
		}
		ranking, failure := ranker.next(c, interval)
		if ctx.Err() != nil {
			return nil
		}
		width, height, _ := term.GetSize(int(os.Stdout.Fd())) //nolint:errcheck // the defaults then apply
		lines, err := topFrame(ranking, failure, ranker.key, cmp.Or(width, p.width))
		if err != nil {
			return err
		}
		// The last line and column stay empty, so that the screen neither scrolls nor wraps.
		shown := lines[:min(len(lines), cmp.Or(height, defaultHeight)-1)]
		p.printf("%s%s%s", cursorHome, strings.Join(shown, eraseLine+"\r\n"), eraseBelow)
	}
}

// topFrame returns the lines of one refresh. The gaps and hosts come first, because a long table is cut off.
func topFrame(ranking loadRanking, failure error, key string, width int) ([]string, error) {
	var text strings.Builder
	frame := &program{out: bufio.NewWriter(&text), width: max(width-1, 1)}
	now := time.Now().Format(time.TimeOnly)
	if failure != nil {
		frame.paragraph(now+"  ", failure.Error())
	} else {
		frame.paragraph(now+"  ", "guests: "+number(len(ranking.Guests))+", sorted by "+key+"; press q to quit")
		for _, gap := range ranking.Gaps {
			frame.paragraph("warning: ", gap.String())
		}
		if err := frame.rankedHosts(ranking.Hosts); err != nil {
			return nil, err
		}
		frame.printf("\n")
		if err := frame.rankedGuests(ranking.Guests); err != nil {
			return nil, err
		}
	}
	err := frame.out.Flush()
	return strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n"), err
}

// onQuitKey calls quit after q, Ctrl-C or Ctrl-D. It reads no keys in the background, where that would stop the process.
func (p *program) onQuitKey(quit func()) (restore func()) {
	fd := int(p.in.Fd())
	foreground, err := unix.IoctlGetUint32(fd, unix.TIOCGPGRP)
	if err != nil || int(foreground) != unix.Getpgrp() {
		return func() {}
	}
	before, err := term.MakeRaw(fd)
	if err != nil {
		return func() {}
	}
	go func() {
		defer quit()
		keys := bufio.NewReader(p.in)
		for {
			key, err := keys.ReadByte()
			if err != nil || slices.Contains([]byte("qQ\x03\x04"), key) {
				return
			}
		}
	}()
	return func() { _ = term.Restore(fd, before) } //nolint:errcheck // the terminal may be gone
}

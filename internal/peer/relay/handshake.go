package relay

import (
	"bufio"
	"context"
	"errors"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Limits for output before the relay's greeting.
const (
	maxNoise      = 64 << 10 // bytes
	maxNoiseLines = 100
)

// endGrace is how long to wait for the exit code after the output closes.
const endGrace = time.Second

// A banner may lack a final newline, so these patterns are anchored only at the end.
var (
	helloLine = regexp.MustCompile(helloWord + `([0-9]{1,5})\.([0-9]{1,5})$`)
	errorLine = regexp.MustCompile(errorWord + `([a-z_]{1,32}) (.*)$`)
)

// Dial starts a command and waits for the relay's greeting until ctx is done. On failure it returns a
// *DialError, and no request has been sent.
func Dial(ctx context.Context, cmd Command) (*Conn, error) {
	if ctx.Err() != nil {
		return nil, &DialError{Failure: TimedOut, Program: cmd.Name, ExitCode: -1}
	}
	c, err := Start(cmd)
	if err != nil {
		failure := CannotRun
		if errors.Is(err, exec.ErrNotFound) {
			failure = NotInstalled
		}
		return nil, &DialError{Failure: failure, Program: cmd.Name, ExitCode: -1, Detail: oneLine(err.Error())}
	}
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	failed := c.shake(ctx)
	if failed == nil && stop() {
		return c, nil
	}
	if failed == nil {
		failed = &DialError{Failure: TimedOut}
	}
	failed.Program = cmd.Name
	c.abort()
	return nil, failed
}

// shake reads and validates the relay's greeting.
func (c *Conn) shake(ctx context.Context) *DialError {
	noise, lines := "", 0
	for total := 0; ; lines++ {
		line, err := readLine(c.buf, maxNoise-total)
		total += len(line)
		text := strings.TrimRight(line, "\r\n")
		if m := errorLine.FindStringSubmatch(text); m != nil {
			return &DialError{Failure: RelayRefused, Kind: api.Kind(m[1]), Detail: oneLine(m[2])}
		}
		if m := helloLine.FindStringSubmatch(text); m != nil && err == nil {
			return c.judge(m[1], m[2])
		}
		if noise == "" {
			noise = quoted(text)
		}
		switch {
		case ctx.Err() != nil:
			return c.failed(TimedOut, noise)
		case errors.Is(err, errTooMuch) || err == nil && lines+1 >= maxNoiseLines:
			return c.failed(Noise, noise)
		case err != nil:
			// The output has closed. The exit status gives the reason.
			c.EndsWithin(endGrace)
			return c.failed(NoRelay, noise)
		}
	}
}

// judge checks the relay's version. Unsolicited data after the greeting means that another program is
// writing to the connection.
func (c *Conn) judge(major, minor string) *DialError {
	x, errX := strconv.Atoi(major)
	y, errY := strconv.Atoi(minor)
	switch {
	case errX != nil || errY != nil || !api.Compatible(x, y):
		return &DialError{Failure: WrongVersion, Detail: major + "." + minor}
	case c.buf.Buffered() > 0:
		extra, _ := c.buf.Peek(c.buf.Buffered()) //nolint:errcheck // the data is buffered
		return c.failed(Noise, quoted(string(extra)))
	}
	return nil
}

var errTooMuch = errors.New("line too long")

// readLine reads up to a newline, at most limit bytes.
func readLine(r *bufio.Reader, limit int) (string, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case len(line) > limit:
			return string(line), errTooMuch
		case !errors.Is(err, bufio.ErrBufferFull):
			return string(line), err
		}
	}
}

// quoted returns a quoted one-line excerpt, or "" for empty text.
func quoted(s string) string {
	if s = Printable(s, 120); s == "" {
		return ""
	}
	return strconv.Quote(s)
}

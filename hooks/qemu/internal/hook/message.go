package hook

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"
	"syscall"
	"unicode"

	"virtlvm/internal/api"
)

// maxLine limits the error line, in bytes. libvirt embeds it in its own message.
const maxLine = 4096

const helpBreakGlass = "; to start guests without virtlvm see BREAK GLASS in virtlvmd(8)"

// emit prints the outcome and returns the exit code.
func (o outcome) emit(env Env, held int) int {
	if o.line != "" {
		fmt.Fprintln(env.Stderr, "virtlvm: "+oneLine(o.line))
	}
	if len(o.stdout) == 0 {
		return o.code
	}
	// Fail on a short write, or libvirt would use a truncated document.
	if _, err := env.Stdout.Write(o.stdout); err != nil {
		fmt.Fprintln(env.Stderr, "virtlvm: "+oneLine(fmt.Sprintf("cannot pass the domain XML to libvirt: %v", err)))
		return held
	}
	return o.code
}

// refuse returns a refusal of the form "cannot OPERATION GUEST: why".
func (r *run) refuse(why string) outcome {
	verb := "start"
	switch r.call.Op {
	case "migrate", "restore", "attach":
		verb = r.call.Op
	}
	return outcome{code: exitRefuse, line: fmt.Sprintf("cannot %s %s: %s", verb, label(r.call.Guest), why)}
}

// explain describes why there is no verdict and suggests a remedy.
func (r *run) explain(err error) string {
	var answer *answerError
	var garbage *garbageError
	lastResort := helpBreakGlass
	if r.call.Op == api.OpMigrate {
		lastResort = "" // break-glass would not make the source share its locks
	}
	switch {
	case errors.As(err, &answer) && answer.message != "":
		return answer.message
	case errors.As(err, &answer), errors.As(err, &garbage):
		return err.Error() + "; see 'journalctl -u virtlvmd'" + lastResort
	case errors.Is(err, errToldToGo):
		return err.Error()
	case errors.Is(err, errBusy):
		return fmt.Sprintf("%v: the request was still waiting after hook.max_wait (%v); %s", err, r.maxWait, api.BusyAdvice)
	case errors.Is(err, errLate):
		return fmt.Sprintf("virtlvmd did not respond within %v; see 'virtlvm hooks' and 'journalctl -u virtlvmd'%s",
			r.patience, lastResort)
	case brokenOff(err):
		return "virtlvmd exited before responding; see 'journalctl -u virtlvmd' and try again" + lastResort
	}
	if !unreachable(err) {
		return cause(err) + "; see 'journalctl -u virtlvmd'" + lastResort
	}
	return fmt.Sprintf("virtlvmd cannot be reached on %s (%s); see 'systemctl status virtlvmd.socket virtlvmd.service'%s",
		r.env.Paths.Socket, cause(err), lastResort)
}

// brokenOff reports whether virtlvmd exited during the request.
func brokenOff(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// unreachable reports whether there was never a connection.
func unreachable(err error) bool {
	var d *dialError
	return errors.As(err, &d)
}

// cause is the short reason of an error: "connection refused" rather than the chain.
func cause(err error) string {
	var errno syscall.Errno
	var answer *answerError
	switch {
	case errors.Is(err, errLate), errors.Is(err, errToldToGo):
		return err.Error()
	case errors.As(err, &answer):
		return answer.Error()
	case errors.As(err, &errno):
		return errno.Error()
	case errors.Is(err, fs.ErrNotExist):
		return "no such file or directory"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "virtlvmd exited before responding"
	case unreachable(err):
		return err.Error()
	}
	// Other errors are not meaningful to an administrator.
	return "virtlvmd sent an invalid response"
}

// label formats a guest name or operation for a message, quoting it if it is ambiguous.
func label(name string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._:@+-"
	if name == "" || name[0] == '-' || strings.Trim(name, plain) != "" {
		return strconv.Quote(name)
	}
	return name
}

// oneLine converts untrusted text to one printable line.
func oneLine(s string) string {
	s = strings.ToValidUTF8(s, "?")
	s = strings.Map(func(c rune) rune {
		// Zl and Zp, such as U+2028, also break lines, and Cf can reverse the text direction.
		if unicode.In(c, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) {
			return ' '
		}
		return c
	}, s)
	s = strings.Join(strings.Fields(s), " ")
	if len(s) > maxLine {
		s = strings.ToValidUTF8(s[:maxLine], "") + "..."
	}
	return s
}

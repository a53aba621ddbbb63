package cli

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

// problemsFound ends a command that has already printed the problems it found.
type problemsFound struct{}

func (problemsFound) Error() string { return "problems found" }

// exitStatus ends a command with an exit code of its own. reason is printed unless it is nil.
type exitStatus struct {
	code   int
	reason error
}

func (e exitStatus) Error() string { return fmt.Sprint("exit status ", e.code) }

// reportError prints err as one line of text or JSON and returns its exit code.
func reportError(err error, stderr io.Writer, asJSON bool) int {
	if status, ok := errors.AsType[exitStatus](err); ok {
		reportError(status.reason, stderr, asJSON)
		return status.code
	}
	switch {
	case err == nil:
		return api.ExitOK
	case errors.Is(err, problemsFound{}):
		return api.ExitProblems
	case asJSON: // a failure to write to stderr cannot be reported
		body := api.Error{Kind: api.KindOf(err), Message: err.Error(), Usage: api.UsageOf(err), Remedies: api.RemediesOf(err)}
		_ = jsonEncoder(stderr).Encode(body) //nolint:errcheck // there is nowhere to report it
	default:
		_, _ = fmt.Fprintf(stderr, "virtlvm: %s\n", line(err.Error()))
	}
	return api.KindOf(err).ExitCode()
}

func usageError(format string, args ...any) error {
	return api.Errorf(api.KindBadRequest, format, args...)
}

// misuse is a usage error followed by the command's synopsis.
func misuse(c *cli.Context, format string, args ...any) error {
	return usageError("%s; usage: %s", fmt.Sprintf(format, args...), c.Command.UsageText)
}

func notFound(format string, args ...any) error { return api.Errorf(api.KindNotFound, format, args...) }

// onUsageError rewords the errors of package flag, which writes long options with one hyphen.
func onUsageError(c *cli.Context, err error, _ bool) error {
	message := strings.NewReplacer("for flag -", "for --", ": parse error", "").Replace(err.Error())
	if name, ok := strings.CutPrefix(message, "flag provided but not defined: -"); ok {
		message = "unknown option " + dashed(name)
		if meant := guess(strings.TrimPrefix(c.Command.HelpName, "virtlvm ") + " " + dashed(name)); meant != "" {
			return usageError("%s; use `%s`", message, meant)
		}
	} else if name, ok := strings.CutPrefix(message, "flag needs an argument: -"); ok {
		message = dashed(name) + " requires a value"
	}
	return usageError("%s; see `%s --help`", message, c.Command.HelpName)
}

package deps

import (
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// Done is the verdict on a command that has succeeded.
func Done(format string, args ...any) command.Verdict {
	return command.Verdict{Outcome: command.Done, Reason: fmt.Sprintf(format, args...)}
}

// NotDone is the verdict on a command that has failed.
func NotDone(format string, args ...any) command.Verdict {
	return command.Verdict{Outcome: command.NotDone, Reason: api.OneLine(fmt.Sprintf(format, args...))}
}

// NotYet is the verdict on a command whose outcome is still open.
func NotYet(format string, args ...any) command.Verdict {
	return command.Verdict{Outcome: command.NotYet, Reason: api.OneLine(fmt.Sprintf(format, args...))}
}

// NeverAcknowledged is the verdict when an unavailable executor may have accepted a command that left no evidence.
func NeverAcknowledged(c command.Command, about string) command.Verdict {
	return NotYet("%s did not acknowledge the command, and the result cannot be determined from this host; "+
		"check %s, then run 'virtlvm command resolve ID'", c.Executor, about)
}

package lvm

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// Classify converts the result of one of this package's commands to a typed error. It returns *Error for a failure
// that LVM reports, even with exit code 0 (a failed unlock). It returns an *api.Error that wraps the Runner's error if
// the program is missing (locking), still running (stuck) or terminated at its deadline (unknown). nil means only that
// LVM reported success.
func Classify(cmd run.Cmd, res run.Result, err error) error {
	var exit *run.ExitError
	var missing *run.NotFoundError
	var late *run.TimeoutError
	var incomplete *run.IncompleteVGError
	switch {
	case err == nil:
		return classifyExit(cmd, res, nil)
	case errors.As(err, &late):
		return lateError(late, err)
	case errors.As(err, &missing):
		return api.WrapError(api.KindLocking, fmt.Sprintf("%v; check that lvm2 and lvm2-lockd are installed", err), err)
	case errors.As(err, &incomplete):
		return incompleteError(cmd, res, incomplete)
	case errors.As(err, &exit):
		return classifyExit(cmd, res, exit)
	}
	return err
}

// incompleteError words the refusal of the runner like that of a command which LVM itself refuses.
func incompleteError(cmd run.Cmd, res run.Result, incomplete *run.IncompleteVGError) error {
	stderr := Messages(string(res.Stderr))
	var missing missingPVs
	for line := range strings.Lines(stderr) {
		missing.read(strings.TrimSpace(line))
	}
	failure := Failure{Kind: MissingPV, VG: incomplete.VG, Reason: missing.reason(), Stderr: stderr}
	return &Error{Argv: cmd.Argv(), Stderr: string(res.Stderr), Failures: []Failure{failure}, cause: incomplete}
}

func lateError(late *run.TimeoutError, err error) error {
	line := run.Brief(late.Argv)
	select {
	case <-late.Done:
		return api.WrapError(api.KindUnknown, fmt.Sprintf("%s timed out and was terminated; its result is unknown", line), err)
	default:
		return api.WrapError(api.KindStuck, fmt.Sprintf("%s (pid %d) timed out and is still running; check that the storage is reachable", line, late.PID), err)
	}
}

// classifyExit reads stderr. exit is nil for exit code 0.
func classifyExit(cmd run.Cmd, res run.Result, exit *run.ExitError) error {
	stderr := Messages(string(res.Stderr))
	if exit != nil && len(res.Stderr) == 0 {
		stderr = exit.Stderr // the termination reason, if the command printed nothing
	}
	e := &Error{Argv: cmd.Argv(), Stderr: cmp.Or(string(res.Stderr), stderr), Failures: parseStderr(cmd, stderr)}
	if exit == nil {
		// With exit code 0, only a failed unlock counts as a failure.
		e.Failures = slices.DeleteFunc(e.Failures, func(f Failure) bool { return f.Kind != UnlockFailed })
		if len(e.Failures) == 0 {
			return nil
		}
		return e
	}
	e.ExitCode, e.cause = exit.ExitCode, exit
	if len(e.Failures) == 0 {
		e.Failures = []Failure{{Kind: Other, Reason: lastMessage(stderr, exit.ExitCode), Stderr: stderr}}
	}
	return e
}

// metadataFull matches the line that precedes "Failed to write VG" (_vg_write_raw in format-text.c).
var metadataFull = regexp.MustCompile(`exceeds maximum metadata size|too large for circular buffer`)

// lastMessage returns the last line that is not a warning, unless an earlier one has the cause.
func lastMessage(stderr string, code int) string {
	if metadataFull.MatchString(stderr) {
		return "the metadata area of the volume group is full; " +
			"see 'Enlarge the metadata area' in /usr/share/doc/virtlvm/how-to/change-storage.md"
	}
	words := ""
	for line := range strings.Lines(stderr) {
		if line = strings.TrimSpace(line); line != "" && (words == "" || !isNotice(line)) {
			words = line
		}
	}
	if words == "" {
		return fmt.Sprintf("the command exited with code %d and no error message", code)
	}
	return words
}

// isNotice reports whether a line is informational or a warning.
func isNotice(line string) bool {
	prefixes := []string{"WARNING:", "Reading VG ", "Retrying ", "Skipping ", "File descriptor ", "Duplicate "}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(line, prefix) })
}

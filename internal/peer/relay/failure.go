package relay

import (
	"fmt"
	"regexp"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// Failure classifies a failed relay connection.
type Failure int

// Failures. Those from HostKeyUnknown to Lost are ssh's.
const (
	NoRelay          Failure = iota // the command exited without a greeting; see Detail
	NotInstalled                    // ssh is not installed locally
	CannotRun                       // it could not be started; see Detail
	HostKeyUnknown                  // Detail: the name that ssh looked up, if reported
	HostKeyChanged                  // Detail: FILE:LINE of the old key
	PermissionDenied                // no key was accepted
	KeyUnprotected                  // the private key is ignored: others may read it
	NameUnknown                     // the host's name does not resolve
	ConnRefused                     // the SSH port is closed
	NoRoute                         // no route to the host
	Silent                          // the connection timed out
	Lost                            // disconnected before the greeting
	NotSSH                          // the service is not SSH
	CommandMissing                  // virtlvm is not installed there
	CommandOld                      // the remote virtlvm has no relay command
	RelayRefused                    // the relay could not reach its daemon: Kind, Detail
	WrongVersion                    // Detail: the relay's version
	Noise                           // unexpected output; Detail: its beginning
	TimedOut                        // no greeting before the deadline
)

// DialError is a failure to connect. No request has been sent.
type DialError struct {
	Failure  Failure
	Program  string // what was run, such as "ssh"
	ExitCode int    // of the program; -1 where it did not exit
	Stderr   string // the end of what it printed
	Kind     api.Kind
	Detail   string // one line
}

// sshSays maps what OpenSSH prints to a failure; the first match wins. The texts are those
// of OpenSSH 8 to 10 (ssh.c, sshconnect.c, sshconnect2.c, packet.c, clientloop.c) and of
// the C library. A group, where there is one, is the detail.
var sshSays = []struct {
	pattern *regexp.Regexp
	failure Failure
}{
	{regexp.MustCompile(`(?m)^Offending [^ ]+ key in (\S+)`), HostKeyChanged},
	{regexp.MustCompile(`REMOTE HOST IDENTIFICATION HAS CHANGED`), HostKeyChanged},
	{regexp.MustCompile(`(?m)^No [^ ]+ host key is known for (\S+)`), HostKeyUnknown},
	{regexp.MustCompile(`(?m)^Host key verification failed`), HostKeyUnknown},
	{regexp.MustCompile(`UNPROTECTED PRIVATE KEY FILE`), KeyUnprotected},
	{regexp.MustCompile(`(?m)^(\S+: )?Permission denied \(|Too many authentication failures`), PermissionDenied},
	{regexp.MustCompile(`(?m)^ssh: Could not resolve hostname`), NameUnknown},
	{regexp.MustCompile(`(?m)^ssh: connect to host .*: Connection refused`), ConnRefused},
	{regexp.MustCompile(`(?m)^ssh: connect to host .*: (No route to host|Network is unreachable|Host is down)`), NoRoute},
	{regexp.MustCompile(`(?m)^ssh: connect to host .* timed out|^Connection timed out during|^Connection to .* timed out|^Timeout, server`), Silent},
	{regexp.MustCompile(`(?m)^banner exchange: .*: invalid format|No SSH version received`), NotSSH},
	{regexp.MustCompile(`(?m)^kex_exchange_identification|^Connection (reset|closed) by|^Connection to .* closed by remote|^client_loop: `), Lost},
}

// Exit codes for a failure of ssh itself (ssh(1)) and for a missing command (POSIX).
const (
	exitSSH     = 255
	exitMissing = 127
)

// failed builds an error from the command's output and exit status.
func (c *Conn) failed(otherwise Failure, noise string) *DialError {
	e := &DialError{Failure: otherwise, ExitCode: -1, Stderr: c.stderr.String(), Detail: noise}
	select {
	case <-c.Ended:
		e.ExitCode, e.Stderr = c.ExitCode(), c.stderr.String()
	default:
	}
	text := strings.ReplaceAll(e.Stderr, "\r", "")
	switch {
	case otherwise == Noise:
	case e.ExitCode == exitMissing:
		e.Failure = CommandMissing
	case e.ExitCode == api.ExitUsage && strings.Contains(text, `there is no command "relay"`):
		e.Failure = CommandOld
	case e.ExitCode == exitSSH || e.ExitCode == -1:
		e.fromSSH(text)
	}
	if e.Failure == NoRelay && e.Detail == "" {
		e.Detail = quoted(run.LastLine(text))
	}
	return e
}

func (e *DialError) fromSSH(text string) {
	for _, s := range sshSays {
		m := s.pattern.FindStringSubmatch(text)
		if m == nil {
			continue
		}
		e.Failure, e.Detail = s.failure, ""
		if len(m) > 1 {
			e.Detail = oneLine(m[1])
		}
		return
	}
}

// Error describes the failure on one line, without the host name.
func (e *DialError) Error() string {
	switch e.Failure {
	case NotInstalled:
		return e.Program + " is not installed on this host"
	case CannotRun:
		return e.Detail
	case HostKeyUnknown:
		if e.Detail != "" {
			return "no SSH host key is known for " + e.Detail
		}
		return "unknown SSH host key"
	case HostKeyChanged:
		if e.Detail != "" {
			return "the SSH host key does not match " + e.Detail
		}
		return "the SSH host key has changed"
	case PermissionDenied:
		return "SSH public key authentication failed"
	case KeyUnprotected:
		return "ssh ignores the private key because other users can read it"
	case NameUnknown:
		return "cannot resolve the host name"
	case ConnRefused:
		return "SSH connection refused"
	case NoRoute:
		return "no route to host"
	case Silent:
		return "the connection timed out"
	case Lost:
		return "the remote host closed the connection: " + oneLine(run.LastLine(e.Stderr))
	case NotSSH:
		return "the remote service is not an SSH server"
	case CommandMissing:
		return "virtlvm is not installed on that host"
	case CommandOld:
		return "virtlvm on that host is too old and has no relay command"
	case RelayRefused:
		return e.Detail
	case WrongVersion:
		return fmt.Sprintf("the remote host uses protocol %s, but this host uses %d.%d", e.Detail, api.ProtocolMajor, api.ProtocolMinor)
	case Noise:
		return "unexpected output instead of the relay greeting: " + e.Detail
	case TimedOut:
		if e.Detail != "" {
			return "timed out waiting for the relay after login; received " + e.Detail
		}
		return "timed out waiting for the relay"
	}
	if e.Detail == "" {
		return fmt.Sprintf("%s exited without output (exit code %d)", e.Program, e.ExitCode)
	}
	return fmt.Sprintf("the relay did not start (exit code %d): %s", e.ExitCode, e.Detail)
}

// ErrorKind returns KindUnreachable, except for denied access and incompatible versions.
func (e *DialError) ErrorKind() api.Kind {
	switch e.Failure {
	case RelayRefused:
		if e.Kind == api.KindForbidden {
			return api.KindForbidden
		}
	case WrongVersion, CommandOld:
		return api.KindUnsupported
	}
	return api.KindUnreachable
}

package rclone

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
)

// longestEntry limits what an error quotes, in characters.
const longestEntry = 500

var (
	entryStart  = regexp.MustCompile(`^(?:<\d>)?(?:[\d/]{10} [\d:]{8} )?(?:(DEBUG|INFO|NOTICE|ERROR|CRITICAL) *: (?:: )?|Failed to )`)
	preamble    = regexp.MustCompile(`^(?:Failed to )?lsjson(?: with \d+ errors: last error was)?: (?:error in ListJSON: )?`)
	address     = regexp.MustCompile(`"?(https?://)(?:[^/@\s"]*@)?([^/\s"?]*)[^\s"]*"?`)
	readFailure = regexp.MustCompile(`^(\S+): (?:Get request open error|GET request error|Didn't finish writing GET request \(.*?\)): (.*)`)
)

// selectsJournal reports whether an environment variable makes rclone log for systemd instead of for us.
func selectsJournal(variable string) bool {
	return strings.HasPrefix(variable, "INVOCATION_ID=") || strings.HasPrefix(variable, "JOURNAL_STREAM=")
}

// messages keeps those entries of rclone's log that explain failures.
type messages struct {
	mu      sync.Mutex
	partial []byte                 // of a line
	entry   string                 // the last one that is not verbose
	verbose bool                   // the current entry is
	reads   map[string]failedReads // by path
}

type failedReads struct {
	count  int
	reason string // of the last
}

func (m *messages) Write(data []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.partial = append(m.partial, data...)
	for {
		line, rest, complete := bytes.Cut(m.partial, []byte("\n"))
		if !complete {
			return len(data), nil
		}
		m.add(string(line))
		m.partial = rest
	}
}

func (m *messages) add(line string) {
	start := entryStart.FindStringSubmatch(line)
	if start == nil {
		if !m.verbose && len(m.entry) < longestEntry {
			m.entry += " " + line
		}
		return
	}
	text := line[len(start[0]):]
	m.verbose = start[1] == "DEBUG" || start[1] == "INFO"
	if read := readFailure.FindStringSubmatch(text); read != nil {
		if m.reads == nil {
			m.reads = map[string]failedReads{}
		}
		m.reads[read[1]] = failedReads{m.reads[read[1]].count + 1, quote(read[2])}
	}
	if !m.verbose {
		m.entry = text
	}
}

// quote prepares an entry for an error. Every user can read alarms, so it leaves no more of a URL than the server.
func quote(entry string) string {
	entry = address.ReplaceAllString(preamble.ReplaceAllString(entry, ""), "$1$2")
	return fmt.Sprintf("%.*s", longestEntry, api.OneLine(entry))
}

func (m *messages) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.entry = ""
}

func (m *messages) last() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return quote(m.entry)
}

// watch returns a function that tells why a read of a file has failed since this call, or returns "".
func (m *messages) watch(name string) func() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := m.reads[name]
	return func() string {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.reads[name] == before {
			return ""
		}
		return m.reads[name].reason
	}
}

// await waits up to a second for an entry, because the log arrives apart from the responses. It uses the real clock, as
// rclone does.
func await(ctx context.Context, entry func() string) string {
	for slept := 0; slept < 500 && entry() == "" && ctx.Err() == nil; {
		if err := unix.Nanosleep(&unix.Timespec{Nsec: int64(2 * time.Millisecond)}, nil); !errors.Is(err, unix.EINTR) {
			slept++
		}
	}
	return entry()
}

// Package lease reads lock holders: local locks from lvmlockd, and those of all hosts from the sanlock leases on
// shared storage. It is read-only and never treats an unreadable lock as free.
//
// The formats are those of lvmlockctl (LVM 2.03.16 to 2.03.40) and sanlock 3.8.5 to 5.1.1:
// daemons/lvmlockd/lvmlockctl.c in LVM, direct.c, client_cmd.c and lockspace.c in sanlock.
package lease

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// Reader reads locks and leases. Safe for concurrent use.
type Reader struct {
	// Mapper lists the local device-mapper names. By default it reads udev's directory. Set it before use.
	Mapper func() ([]string, error)
	// WatchdogOf returns the watchdog timeout of another host in seconds. Without it, all hosts are taken to have that of this
	// one. Set it before use.
	WatchdogOf func(vg string, h Host) int

	runner    run.Runner
	devRoot   string
	monotonic func() time.Duration

	// infoLock serializes lvmlockctl, which binds a fixed socket name and fails if run concurrently.
	infoLock chan struct{}

	// hasOrphans is set while the last query has found orphans, which outlast the adoption of their lockspace.
	hasOrphans atomic.Bool

	mu       sync.Mutex
	known    map[string]knownHosts // latest host table of each VG
	verdicts map[string]verdict    // by VG
}

// New returns a Reader. devRoot is "/dev" on a real host, and monotonic reads CLOCK_MONOTONIC, which sanlock uses.
func New(r run.Runner, devRoot string, monotonic func() time.Duration) *Reader {
	reader := &Reader{runner: r, devRoot: devRoot, monotonic: monotonic, infoLock: make(chan struct{}, 1), known: map[string]knownHosts{}}
	reader.verdicts = map[string]verdict{}
	reader.Mapper = reader.mapper
	return reader
}

func (r *Reader) mapper() (names []string, err error) {
	entries, err := os.ReadDir(filepath.Join(r.devRoot, "mapper"))
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, err
}

// MaxName is the length at which sanlock truncates host and lockspace names.
const MaxName = 48

// lockspacePrefix precedes the VG name in a sanlock lockspace name.
const lockspacePrefix = "lvm_"

// lockVolume is the device of the volume that holds the leases of a VG.
func (r *Reader) lockVolume(vg string) string {
	return filepath.Join(r.devRoot, "mapper", strings.ReplaceAll(vg, "-", "--")+lockSuffix)
}

// lockSuffix ends the device-mapper name of a volume that holds leases.
const lockSuffix = "-lvmlock"

// sanlock runs one sanlock command and returns its output.
func (r *Reader) sanlock(ctx context.Context, args ...string) (string, error) {
	res, err := r.runner.Run(ctx, run.Cmd{Name: "sanlock", Args: args})
	if err != nil {
		return "", asked("sanlock", res, err)
	}
	return string(res.Stdout), nil
}

// asked builds the error for a failed program. sanlock and lvmlockctl print their errors on stdout.
func asked(program string, res run.Result, err error) error {
	if _, ok := errors.AsType[*run.TimeoutError](err); ok {
		return api.WrapError(api.KindStuck, fmt.Sprintf("%v; check that the storage is reachable", err), err)
	}
	var exit *run.ExitError
	if !errors.As(err, &exit) {
		return api.WrapError(api.KindLocking, err.Error(), err)
	}
	said := firstLine(string(res.Stdout))
	if said == "" {
		said = firstLine(exit.Stderr)
	}
	if said == "" {
		said = "no output; check that its daemon is running"
	}
	return api.WrapError(api.KindLocking, fmt.Sprintf("%s failed with exit code %d: %s", program, exit.ExitCode, said), err)
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(s), "\n")
	return strings.TrimSpace(line)
}

// parseError returns an error for output that cannot be parsed.
func parseError(format string, args ...any) error {
	return api.Errorf(api.KindLocking, format, args...)
}

// wrapError adds context to an error and preserves its kind.
func wrapError(err error, format string, args ...any) error {
	return api.WrapError(api.KindOf(err), fmt.Sprintf(format, args...)+": "+err.Error(), err)
}

// quoted shortens and quotes a line for a message.
func quoted(line string) string {
	const limit = 120
	line = strings.ToValidUTF8(strings.TrimSpace(line), "?")
	if runes := []rune(line); len(runes) > limit {
		line = string(runes[:limit]) + "..."
	}
	return fmt.Sprintf("%q", line)
}

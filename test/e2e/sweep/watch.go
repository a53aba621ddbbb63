package sweep

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Point is a change that an operation makes to a guest's storage.
type Point struct {
	Kind   string
	Number int    // among the changes of its kind, from 1
	Change string // what was observed
	Job    string // the type of the block job that libvirt has by then, if any

	live     bool // the guest has a QEMU process
	withNext bool // it was observed together with the next point
}

func (p Point) String() string { return fmt.Sprint(p.Kind, "-", p.Number) }

var jobType = regexp.MustCompile(`<blockjob [^>]*type='([\w-]+)'`)

// watch follows the operation of one trial on the failing host. Each access waits until the watch has seen what the
// earlier ones have changed.
type watch struct {
	*trial
	writing atomic.Bool // the guest is making a write, for which mu is locked

	mu         sync.Mutex
	status     string // libvirt's documents
	definition string
	facts      facts
	counts     map[string]int // of the points, by kind
	points     []Point
	active     time.Time // the last change
	quiet      bool      // the guest has stopped writing
	reached    bool      // the trial is at its point
	over       bool      // nothing is observed any more
	err        error
}

func newWatch(t *trial) (*watch, error) {
	w := &watch{trial: t, counts: map[string]int{}, active: time.Now()}
	var err error
	if w.status, err = readOptional(t.cluster.A.Path(t.statusFile())); err != nil {
		return nil, err
	}
	if w.definition, err = readOptional(t.cluster.A.Path(t.definitionFile())); err != nil {
		return nil, err
	}
	w.facts, err = w.currentFacts()
	return w, err
}

func readOptional(path string) (string, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(data), err
}

func (w *watch) currentFacts() (facts, error) {
	f, err := w.storedFacts()
	if err != nil {
		return nil, err
	}
	f.addDocument(kindStatus, w.status)
	f.addDocument(kindDefinition, w.definition)
	return f, nil
}

// admit reports whether an access may run. If not, it waits for the power cut.
func (w *watch) admit(a access) bool {
	if a.qemu != 0 && !a.header && w.writing.Load() {
		return true
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.observe(a)
	isStatus := a.renamed == w.statusFile()+".new"
	if w.over {
		return w.Fault != PowerCut || isStatus // a status file does not outlast the power cut
	}
	// A document is observed before its rename, because no intercepted call may follow for a while.
	switch {
	case isStatus:
		w.status = w.readRenamed(a)
		w.observe(a)
	case a.renamed == w.definitionFile()+".new":
		w.definition = w.readRenamed(a)
		w.observe(a)
	}
	return true
}

func (w *watch) readRenamed(a access) string {
	data, err := os.ReadFile(w.cluster.A.Path(a.renamed))
	w.err = errors.Join(w.err, err)
	return string(data)
}

// observe records the new points, has the guest write after them, and stops at that of the trial.
func (w *watch) observe(a access) {
	if w.over {
		return
	}
	now, err := w.currentFacts()
	if err != nil {
		w.err = errors.Join(w.err, err)
		return
	}
	if maps.Equal(w.facts, now) {
		return
	}
	changes := w.facts.changesTo(now)
	w.facts = now
	for i, kind := range slices.Sorted(maps.Keys(changes)) {
		w.record(Point{Kind: kind, Change: changes[kind], withNext: i+1 < len(changes)})
	}
	if a.qemu == 0 { // otherwise the write would wait for this access
		w.write()
	}
	w.active = time.Now()
	w.over = w.reached
	if w.reached && w.Fault == KillQEMU {
		w.err = errors.Join(w.err, w.killQEMU())
	}
}

func (w *watch) record(p Point) {
	w.counts[p.Kind]++
	p.Number = w.counts[p.Kind]
	p.live = w.status != ""
	if job := jobType.FindStringSubmatch(w.status); job != nil {
		p.Job = job[1]
	}
	w.points = append(w.points, p)
	w.reached = w.reached || p.String() == w.Point.String()
	w.quiet = w.quiet || p.Job == "pull" // the guest's flush would also save what the pull has left in QEMU's cache
}

func (w *watch) write() {
	if w.quiet || !isRunning(w.status) {
		return
	}
	w.writing.Store(true)
	defer w.writing.Store(false)
	last := &w.points[len(w.points)-1]
	if err := w.ledger.write(w.cluster.A.Path(w.socket()), time.Second); err != nil {
		last.Change += "; unconfirmed write" // QEMU has paused the guest or drained its disk
		return
	}
	last.Change += fmt.Sprint("; write ", w.ledger.newest())
}

func isRunning(status string) bool { return strings.Contains(status, "<domstatus state='running'") }

// killQEMU signals the process through the host's /proc, whose directories serve as pidfds.
func (w *watch) killQEMU() error {
	pid, err := readOptional(w.cluster.A.Path(strings.TrimSuffix(w.statusFile(), ".xml") + ".pid"))
	if err != nil || pid == "" {
		return err
	}
	process, err := os.Open(w.cluster.A.Path("/proc/" + strings.TrimSpace(pid)))
	if err == nil {
		defer process.Close()
		err = unix.PidfdSendSignal(int(process.Fd()), unix.SIGKILL, nil, 0)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) { // it has left with a migration
		return nil
	}
	return err
}

// progress observes the changes of other hosts too, and returns the time since the last one.
func (w *watch) progress() (reached bool, idle time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.observe(access{})
	return w.reached, time.Since(w.active)
}

// stop ends the observation.
func (w *watch) stop() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = true
	return w.err
}

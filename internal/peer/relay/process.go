package relay

import (
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/run"
)

// pipeGrace limits the wait for standard error after the command exits. A background ssh master
// connection keeps it open.
const pipeGrace = time.Second

// process is a started command and the tail of its standard error.
type process struct {
	*run.Child
	name   string
	stderr tail
}

func start(child *exec.Cmd) (*process, error) {
	p := &process{name: child.Args[0]}
	child.Stderr = &p.stderr
	child.WaitDelay = pipeGrace
	if err := child.Start(); err != nil {
		return nil, err
	}
	p.Child = run.Watch(child)
	return p, nil
}

// end terminates the command unless it exits within grace.
func (p *process) end(grace time.Duration) {
	if !p.EndsWithin(grace) {
		p.terminate()
	}
}

// terminate sends SIGTERM synchronously, because this program may exit next, and SIGKILL later if
// necessary. The command may already have exited.
func (p *process) terminate() {
	_ = p.Signal(unix.SIGTERM) //nolint:errcheck // it may have exited
	go func() {
		if !p.EndsWithin(termGrace) {
			_ = p.Signal(unix.SIGKILL) //nolint:errcheck // it may have exited
		}
	}()
}

// tailSize is how much of the end of standard error is kept, in bytes.
const tailSize = 4 << 10

// tail keeps the end of what is written to it.
type tail struct {
	mu   sync.Mutex
	data []byte
}

// Write never fails.
func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = append(t.data, b[max(0, len(b)-tailSize):]...)
	t.data = t.data[max(0, len(t.data)-tailSize):]
	return len(b), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.data)
}

// Package storagedaemon controls a private qemu-storage-daemon. Unlike qemu-img, it can export several images with
// their dirty bitmaps, and it closes its images cleanly on SIGTERM.
package storagedaemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/tempdir"
)

// Program is the name of the executable.
const Program = "qemu-storage-daemon"

// signalGrace is the time after which the daemon is assumed to have missed SIGTERM.
const signalGrace = time.Second

// Args are the arguments of a QMP command.
type Args = map[string]any

// Monitor is a QMP connection. After a failure it ignores further commands, and Run returns the error.
type Monitor struct {
	in      *json.Decoder
	out     *json.Encoder
	err     error
	socket  string // of the NBD server
	serving bool
}

// Run starts the daemon with options that may contain the Ref of files, calls use, and waits for the daemon to exit.
func Run(ctx context.Context, fs *hostfile.FS, files []hostfile.File, options []string, use func(*Monitor)) error {
	// The program runs below fs.Root, where it does not see a private /tmp of the caller.
	ourDir, err := tempdir.Make(filepath.Join(fs.Root, os.TempDir()), "qmp")
	if err != nil {
		return err
	}
	defer ourDir.Remove()
	dir := filepath.Join(os.TempDir(), filepath.Base(ourDir.Path))
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", filepath.Join(ourDir.Path, "qmp"))
	if err != nil {
		return err
	}
	monitor := []string{"--chardev", "socket,id=qmp,path=" + filepath.Join(dir, "qmp"), "--monitor", "chardev=qmp"}
	argv := slices.Concat([]string{Program}, options, monitor)
	running, stop := context.WithCancel(ctx)
	defer stop()
	var exit error
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		defer listener.Close()
		var stderr strings.Builder
		code, err := fs.Run(running, files, argv, io.Discard, &stderr)
		if code != 0 {
			err = fmt.Errorf("%s (exit code %d)", api.OneLine(stderr.String()), code)
		}
		exit = err
	}()
	conn, err := listener.Accept()
	if err == nil {
		defer conn.Close()
		m := &Monitor{in: json.NewDecoder(conn), out: json.NewEncoder(conn), socket: filepath.Join(dir, "nbd")}
		m.Do("qmp_capabilities", Args{})
		use(m)
		err = m.err
		m.quit(ctx, exited)
	}
	stop()
	if <-exited; !errors.Is(exit, context.Canceled) {
		err = cmp.Or(exit, err)
	}
	return cmp.Or(ctx.Err(), err)
}

// quit returns when the daemon has agreed to exit, or has exited. SIGTERM alone is not enough, because the daemon can miss one
// that arrives just before its main loop sleeps. The two must not overlap: QEMU 7.2 can hang if it receives a command while it exits.
func (m *Monitor) quit(ctx context.Context, exited <-chan struct{}) {
	if ctx.Err() != nil { // it has been sent SIGTERM
		select {
		case <-exited:
		case <-time.After(signalGrace):
		}
	}
	m.err = nil
	m.Do("quit", Args{})
}

// Do runs a command.
func (m *Monitor) Do(command string, args Args) {
	if m.err != nil {
		return
	}
	var reply struct {
		Return json.RawMessage
		Error  *struct{ Desc string }
	}
	err := m.out.Encode(Args{"execute": command, "arguments": args})
	for err == nil && reply.Return == nil && reply.Error == nil { // skips the greeting and events
		err = m.in.Decode(&reply)
	}
	switch {
	case err != nil:
		m.err = fmt.Errorf("lost the connection to %s: %w", Program, err)
	case reply.Error != nil:
		m.err = errors.New(reply.Error.Desc)
	}
}

// Export adds an NBD export, by default of the node with its name, and returns the path of the socket.
func (m *Monitor) Export(name string, options Args) string {
	if !m.serving {
		m.serving = true
		m.Do("nbd-server-start", Args{"addr": Args{"type": "unix", "data": Args{"path": m.socket}}})
	}
	export := Args{"type": "nbd", "id": "export-" + name, "name": name, "node-name": name}
	maps.Copy(export, options)
	m.Do("block-export-add", export)
	return m.socket
}

// Then runs a function as if it were a command.
func (m *Monitor) Then(do func() error) {
	if m.err == nil {
		m.err = do()
	}
}

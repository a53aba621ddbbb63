// Package console connects a terminal or a VNC viewer to the console of a guest.
package console

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/term"

	"virtlvm/internal/base/duplex"
	"virtlvm/internal/base/wait"
)

// Session is the user's side.
type Session struct {
	In         *os.File
	Out, Notes io.Writer
	Open       func(context.Context) (io.ReadWriteCloser, error)
}

const (
	escape = 0x1d // Ctrl-]
	// reconnectTime covers a migration, the start within a reboot, and a restart of a daemon.
	reconnectTime = time.Minute
)

func (s Session) note(format string, args ...any) {
	_, _ = fmt.Fprintf(s.Notes, format+"\r\n", args...)
}

// Pass copies one stream unchanged until either side ends.
func (s Session) Pass(ctx context.Context, stream io.ReadWriteCloser) {
	defer context.AfterFunc(ctx, func() { _ = stream.Close() })()
	go func() {
		_, _ = io.Copy(stream, s.In) //nolint:errcheck // any failure ends the session
		_ = stream.Close()
	}()
	_, _ = io.Copy(s.Out, stream) //nolint:errcheck // any failure ends the session
}

// Serial runs until the user leaves, or until the guest has been unavailable for a while. The end of the input does not end it.
func (s Session) Serial(ctx context.Context, stream io.ReadWriteCloser) (err error) {
	if before, notTerminal := term.MakeRaw(int(s.In.Fd())); notTerminal == nil {
		defer func() { _ = term.Restore(int(s.In.Fd()), before) }() //nolint:errcheck // the terminal is gone
		s.note("Connected; press Ctrl-] to leave.")
	}
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	keys := make(chan []byte, 1024) // so that the escape is seen while the guest reads nothing
	go s.readKeys(keys, leave)
	for s.relay(ctx, stream, keys); ctx.Err() == nil; s.relay(ctx, stream, keys) {
		s.note("\r\nThe console has closed; reconnecting.")
		if stream, err = s.reopen(ctx); stream == nil {
			return err
		}
		s.note("Connected.")
	}
	return nil
}

func (s Session) readKeys(keys chan<- []byte, leave func()) {
	for {
		b := make([]byte, 1024)
		n, err := s.In.Read(b)
		typed, _, left := bytes.Cut(b[:n], []byte{escape})
		if keys <- typed; left {
			time.AfterFunc(100*time.Millisecond, leave) // after the keys before it
		}
		if left || err != nil {
			return
		}
	}
}

func (s Session) relay(ctx context.Context, stream io.ReadWriteCloser, keys <-chan []byte) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = stream.Close() })
	go func() {
		for ctx.Err() == nil {
			select {
			case typed := <-keys:
				_, _ = stream.Write(typed) //nolint:errcheck // the copy notices a failure
			case <-ctx.Done():
			}
		}
	}()
	_, _ = io.Copy(s.Out, stream) //nolint:errcheck // any failure ends the session
}

// reopen returns neither a stream nor an error if ctx ends.
func (s Session) reopen(ctx context.Context) (stream io.ReadWriteCloser, err error) {
	for began := time.Now(); stream == nil && time.Since(began) < reconnectTime; {
		if !wait.Sleep(ctx, time.Second/2) {
			return stream, nil
		}
		stream, err = s.Open(ctx)
	}
	return stream, err
}

// Listen gives each viewer of this user a new stream, until ctx ends.
func (s Session) Listen(ctx context.Context, port int) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp4", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return fmt.Errorf("cannot offer the display: %w; specify another --port", err)
	}
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	_, _ = fmt.Fprintf(s.Out, "vnc://%s\n", listener.Addr())
	for {
		viewer, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		} else if err != nil {
			return err
		}
		go s.serve(ctx, viewer)
	}
}

func (s Session) serve(ctx context.Context, viewer net.Conn) {
	defer func() { _ = viewer.Close() }()
	table, _ := os.ReadFile("/proc/net/tcp") //nolint:errcheck // without it, everybody is refused
	uid := owner(string(table), viewer.RemoteAddr().(*net.TCPAddr), viewer.LocalAddr().(*net.TCPAddr))
	if uid == "" || uid != strconv.Itoa(os.Getuid()) && uid != os.Getenv("SUDO_UID") {
		s.note("Refused a connection of another user.")
	} else if stream, err := s.reopen(ctx); stream != nil {
		duplex.Join(ctx.Done(), viewer, stream)
	} else if err != nil {
		s.note("%v", err)
	}
}

// owner returns the user of an established local connection according to /proc/net/tcp, or "". The kernel lists a closed one
// as root's.
func owner(table string, from, to *net.TCPAddr) string {
	const established = "01"
	name := func(a *net.TCPAddr) string {
		return fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(a.IP.To4()), a.Port)
	}
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) > 7 && f[1] == name(from) && f[2] == name(to) && f[3] == established {
			return f[7]
		}
	}
	return ""
}

package rclone

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/lazy"
)

// Session transfers files through one rclone process, which speaks restic's REST protocol over its standard input and
// output. That needs no port, reads ranges in parallel, and stores nothing of an upload that breaks off.
type Session struct {
	Remote
	cmd    *exec.Cmd
	log    *messages
	conn   net.Conn
	client *http.Transport
	listed sync.Map // directories, each with the function that lists it once
}

// Open starts a session, which lasts until Close or the end of ctx.
func (r Remote) Open(ctx context.Context) (*Session, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "rclone"), os.NewFile(uintptr(fds[1]), "rclone")
	defer ours.Close()
	defer theirs.Close()
	s := &Session{Remote: r}
	if s.conn, err = net.FileConn(ours); err != nil {
		return nil, err
	}
	s.cmd, s.log = r.command(ctx, "", "serve", "restic", "--stdio")
	s.cmd.Stdin, s.cmd.Stdout = theirs, theirs
	if err := s.cmd.Start(); err != nil {
		_ = s.conn.Close() // it was never used
		return nil, r.failure(ctx, "open", "", s.log, err)
	}
	var dialled atomic.Bool
	s.client = &http.Transport{
		Protocols: new(http.Protocols), MaxConnsPerHost: 1,
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			if dialled.Swap(true) {
				return nil, errors.New("rclone has exited")
			}
			return s.conn, nil
		},
	}
	s.client.Protocols.SetUnencryptedHTTP2(true)
	return s, nil
}

// Close ends the process.
func (s *Session) Close() {
	_, _ = s.conn.Close(), s.cmd.Process.Kill()
	_ = s.cmd.Wait() // every request has reported its result
}

// do sends a request, and passes the body of the response to a writer.
func (s *Session) do(ctx context.Context, verb string, q *http.Request, name string, into io.Writer) error {
	q.URL = &url.URL{Scheme: "http", Host: "rclone", Path: "/" + name}
	response, err := s.client.RoundTrip(q.WithContext(ctx))
	if err == nil {
		defer response.Body.Close()
		if response.StatusCode >= http.StatusMultipleChoices {
			err = errors.New(response.Status)
		} else if _, err = io.Copy(into, response.Body); err == nil {
			s.log.clear() // it explains no later failure
			return nil
		}
	}
	for i := 0; i < 50 && s.log.last() == "" && ctx.Err() == nil; i++ { // the log arrives separately
		_ = unix.Nanosleep(&unix.Timespec{Nsec: int64(10 * time.Millisecond)}, nil)
	}
	return s.failure(ctx, verb, name, s.log, err)
}

// know lists the directory of a file once. rclone keeps the sizes and versions that it finds, and needs them to read.
func (s *Session) know(ctx context.Context, name string) error {
	list, _ := s.listed.LoadOrStore(path.Dir(name), lazy.Value(func() error {
		q := &http.Request{Method: http.MethodGet, Header: http.Header{"Accept": {"application/vnd.x.restic.rest.v2"}}}
		return s.do(ctx, "list", q, path.Dir(name)+"/", io.Discard)
	}))
	return list.(func() error)()
}

// Read returns a range that lies within a file.
func (s *Session) Read(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	const attempts = 3
	err := s.know(ctx, name)
	if err != nil || length == 0 {
		return nil, err
	}
	for range attempts {
		data := bytes.NewBuffer(make([]byte, 0, length+bytes.MinRead))
		q := &http.Request{Method: http.MethodGet, Header: http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)}}}
		if err = s.do(ctx, "read", q, name, data); err == nil && int64(data.Len()) == length {
			return data.Bytes(), nil
		}
	}
	return nil, cmp.Or(err, s.failure(ctx, "read", name, s.log, io.ErrUnexpectedEOF))
}

// Write uploads a file with size bytes. If the content fails, its error is the result.
func (s *Session) Write(ctx context.Context, name string, size int64, content io.Reader) error {
	body := &watchedReader{from: io.LimitReader(content, size)}
	q := &http.Request{Method: http.MethodPost, Header: http.Header{}, ContentLength: size, Body: io.NopCloser(body)}
	err := s.do(ctx, "write", q, name, io.Discard)
	body.mu.Lock()
	defer body.mu.Unlock()
	body.from = bytes.NewReader(nil) // the transport may still call Read
	return cmp.Or(body.failed, err)
}

type watchedReader struct {
	mu     sync.Mutex
	from   io.Reader
	failed error
}

func (w *watchedReader) Read(data []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.from.Read(data)
	if !errors.Is(err, io.EOF) {
		w.failed = cmp.Or(w.failed, err)
	}
	return n, err
}

// Delete removes a file.
func (s *Session) Delete(ctx context.Context, name string) error {
	if err := s.know(ctx, name); err != nil {
		return err
	}
	return s.do(ctx, "delete", &http.Request{Method: http.MethodDelete, Header: http.Header{}}, name, io.Discard)
}

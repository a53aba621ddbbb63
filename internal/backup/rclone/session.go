package rclone

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path"
	"sync"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/lazy"
)

// Session transfers files through one rclone process, which speaks restic's REST protocol over its standard input and
// output. That needs no port, reads ranges in parallel, and stores nothing of an upload that breaks off.
type Session struct {
	Remote
	encrypted bool
	cmd       *exec.Cmd
	log       *messages
	conn      net.Conn
	client    *http.ClientConn
	listed    sync.Map // directories, each with the function that lists it once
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
	config, err := ReadConfig(r.Config)
	if err != nil {
		return nil, err
	}
	s := &Session{Remote: r, encrypted: config.Encrypted(r.Path)}
	if s.conn, err = net.FileConn(ours); err != nil {
		return nil, err
	}
	s.cmd, s.log = r.command(ctx, "", "serve", "restic", "--stdio", "--log-level=DEBUG") // only that tells why a read fails
	s.cmd.Stdin, s.cmd.Stdout = theirs, theirs
	if err := s.cmd.Start(); err != nil {
		return nil, errors.Join(r.failure(ctx, "open", "", "", err), s.conn.Close())
	}
	transport := &http.Transport{
		Protocols:   new(http.Protocols),
		DialContext: func(context.Context, string, string) (net.Conn, error) { return s.conn, nil },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	// rclone exits unless the connection begins within 10 seconds, so that cannot wait for the first request.
	if s.client, err = transport.NewClientConn(ctx, "http", "rclone:80"); err != nil {
		s.Close()
		return nil, r.failure(ctx, "open", "", s.log.last(), err)
	}
	return s, nil
}

// Close ends the process.
func (s *Session) Close() {
	s.conn.Close()
	s.cmd.Process.Kill() //nolint:errcheck // it may have exited
	s.cmd.Wait()         //nolint:errcheck // every request has reported its result
}

// Files is Remote.Files. The session then reads the files as they are now.
func (s *Session) Files(ctx context.Context, dir string) ([]File, error) {
	s.Forget()
	return s.Remote.Files(ctx, dir)
}

// Forget discards the sizes and versions that rclone has cached. No read may be in progress.
func (s *Session) Forget() { s.listed.Clear() }

// send passes the body of the response to a writer. begun means that rclone has accepted the request.
func (s *Session) send(ctx context.Context, q *http.Request, name string, into io.Writer) (begun bool, _ error) {
	q.URL = &url.URL{Scheme: "http", Host: "rclone", Path: "/" + name}
	response, err := s.client.RoundTrip(q.WithContext(ctx))
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return false, errors.New(response.Status)
	}
	_, err = io.Copy(into, response.Body)
	return true, err
}

// do sends a request whose response has no content of interest.
func (s *Session) do(ctx context.Context, verb string, q *http.Request, name string) error {
	if _, err := s.send(ctx, q, name, io.Discard); err != nil {
		return s.failure(ctx, verb, name, await(ctx, s.log.last), err)
	}
	s.log.clear() // it explains no later failure
	return nil
}

func (s *Session) visit(ctx context.Context, dir string) error {
	q := &http.Request{Method: http.MethodGet, Header: http.Header{"Accept": {"application/vnd.x.restic.rest.v2"}}}
	return s.do(ctx, "list", q, dir+"/")
}

// know lists the directory of a file once. rclone keeps the sizes and versions that it finds, and needs them to read.
func (s *Session) know(ctx context.Context, name string) error {
	list, _ := s.listed.LoadOrStore(path.Dir(name), lazy.Value(func() error { return s.visit(ctx, path.Dir(name)) }))
	return list.(func() error)()
}

// Write uploads a file with size bytes. If the content fails, its error is the result.
func (s *Session) Write(ctx context.Context, name string, size int64, content io.Reader) error {
	body := &watchedReader{from: io.LimitReader(content, size)}
	q := &http.Request{Method: http.MethodPost, Header: http.Header{}, ContentLength: size, Body: io.NopCloser(body)}
	err := s.do(ctx, "write", q, name)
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
	return s.do(ctx, "delete", &http.Request{Method: http.MethodDelete, Header: http.Header{}}, name)
}

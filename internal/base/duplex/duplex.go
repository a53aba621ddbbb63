// Package duplex opens and joins two-way byte streams.
package duplex

import (
	"errors"
	"fmt"
	"io"
	"net/http"

	"golang.org/x/sys/unix"
)

// Connect returns a descriptor for a Unix socket. It does not follow a symbolic link, because the directory of a guest's
// socket belongs to its QEMU.
func Connect(path string) (int, error) {
	node, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Close(node) }()
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	if err := unix.Connect(socket, &unix.SockaddrUnix{Name: fmt.Sprint("/proc/self/fd/", node)}); err != nil {
		return 0, errors.Join(err, unix.Close(socket))
	}
	return socket, nil
}

// Stream combines its parts.
type Stream struct {
	io.Reader
	io.WriteCloser
}

// Join copies in both directions until one ends or done is closed, and then closes both streams.
func Join(done <-chan struct{}, a, b io.ReadWriteCloser) {
	ended := make(chan struct{}, 2)
	pass := func(to io.Writer, from io.Reader) {
		_, _ = io.Copy(to, from) //nolint:errcheck // either end learns of a failure by the close
		ended <- struct{}{}
	}
	go pass(a, b)
	go pass(b, a)
	select {
	case <-ended:
	case <-done:
	}
	_, _ = a.Close(), b.Close()
}

// Upgrade sends a request that asks for another protocol. If the server refuses, the stream is nil, and the response's
// body is returned.
func Upgrade(via http.RoundTripper, req *http.Request, protocol string) (stream io.ReadWriteCloser, status int, refusal []byte, _ error) {
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", protocol)
	resp, err := via.RoundTrip(req)
	if err != nil {
		return nil, 0, nil, err
	}
	if stream, ok := resp.Body.(io.ReadWriteCloser); ok {
		return stream, resp.StatusCode, nil, nil
	}
	defer resp.Body.Close()
	refusal, err = io.ReadAll(io.LimitReader(resp.Body, 1<<16))
	return nil, resp.StatusCode, refusal, err
}

package qemuimg

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/disk/tempdir"
)

// NBDServer is the program of WithExport. It is packaged with qemu-img.
const NBDServer = "qemu-nbd"

// export returns the command line that serves the image read-only on a Unix socket, until its last client disconnects.
func (i Image) export(socket string) []string {
	argv := []string{NBDServer, "--read-only", "--shared=2", "--socket=" + socket, "--format=" + i.Format} // one client probes
	if i.Direct {
		argv = append(argv, "--cache=none")
	}
	return append(argv, i.Name)
}

// WithExport calls use with a private socket on which qemu-nbd serves an image read-only, and returns when that has exited.
// run must run the command line until its context ends, and then kill the program.
func WithExport(ctx context.Context, image Image, run func(context.Context, []string) error, use func(socket string) error) error {
	dir, err := tempdir.Make(os.TempDir(), "nbd")
	if err != nil {
		return fmt.Errorf("cannot create a socket for %s: %w", NBDServer, err)
	}
	defer dir.Remove()
	socket := filepath.Join(dir.Path, "nbd")

	serving, stop := context.WithCancel(ctx)
	defer stop()
	exited := make(chan struct{})
	var failure error
	go func() {
		defer close(exited)
		failure = run(serving, image.export(socket))
	}()
	err = awaitSocket(ctx, socket, exited)
	if err == nil {
		err = use(socket)
	}
	stop()
	<-exited

	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case failure != nil && !errors.Is(failure, context.Canceled): // its client has only seen the connection end
		return failure
	}
	return err
}

// awaitSocket polls, because a confined qemu-nbd cannot write the file with which it would say that it listens.
func awaitSocket(ctx context.Context, socket string, exited <-chan struct{}) error {
	for pause := 2 * time.Millisecond; ; pause = min(pause+time.Millisecond, time.Second) {
		if probe, err := new(net.Dialer).DialContext(ctx, "unix", socket); err == nil {
			return probe.Close()
		}
		select {
		case <-exited:
			return fmt.Errorf("%s exited before it served the image", NBDServer)
		case <-time.After(pause):
		}
	}
}

package step

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/nbd"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
)

// NBDInstalled is Host.HasNBD for a real host.
func NBDInstalled() bool {
	_, err := exec.LookPath(qemuimg.NBDServer)
	return err == nil && nbd.Installed()
}

func (h Host) canExport() bool { return h.HasNBD != nil && h.HasNBD() }

// export calls use with a private socket on which qemu-nbd serves an image read-only, and returns when it has exited. The
// program gets only those of the files that the image needs, and is confined as qemu-img would be.
func (h Host) export(ctx context.Context, image qemuimg.Image, files []hostfile.File, use func(socket string) error) error {
	dir, err := os.MkdirTemp("", "virtlvm-nbd-")
	if err != nil {
		return fmt.Errorf("cannot create a socket for %s: %w", qemuimg.NBDServer, err)
	}
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "nbd")

	serving, stop := context.WithCancel(ctx)
	defer stop()
	exited := make(chan struct{})
	var failure error
	go func() {
		defer close(exited)
		failure = h.serve(serving, image.Export(socket), files)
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

func (h Host) serve(ctx context.Context, argv []string, files []hostfile.File) error {
	var stderr strings.Builder
	code, err := h.Files.RunReadOnly(ctx, filesIn(argv, files), argv, io.Discard, &stderr)
	if code != 0 {
		return fmt.Errorf("%s exited with code %d: %s", argv[0], code, api.OneLine(stderr.String()))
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
			return fmt.Errorf("%s exited before it served the image", qemuimg.NBDServer)
		case <-time.After(pause):
		}
	}
}

// connect calls use with a connection to an image.
func (h Host) connect(ctx context.Context, image qemuimg.Image, files []hostfile.File, use func(*nbd.Conn) error) error {
	return h.export(ctx, image, files, func(socket string) error {
		conn, err := nbd.Dial(ctx, nbd.Export{Socket: socket})
		if err != nil {
			return err
		}
		defer conn.Close()
		return use(conn)
	})
}

package step

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"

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

// export is qemuimg.WithExport. The program gets only those of the files that the image needs, and is confined as qemu-img would be.
func (h Host) export(ctx context.Context, image qemuimg.Image, files []hostfile.File, use func(socket string) error) error {
	serve := func(ctx context.Context, argv []string) error {
		var stderr strings.Builder
		code, err := h.Files.RunReadOnly(ctx, filesIn(argv, files), nil, argv, io.Discard, &stderr)
		if code != 0 {
			return fmt.Errorf("%s exited with code %d: %s", argv[0], code, api.OneLine(stderr.String()))
		}
		return err
	}
	return qemuimg.WithExport(ctx, image, serve, use)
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

package step

import (
	"context"
	"os"
	"path/filepath"

	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// Unpack copies a compressed image into an empty qcow2 volume, and verifies the copy.
type Unpack struct {
	Image     imagefile.Image `json:"image"`
	Temporary string          `json:"temporary"` // the path for the decompressed file
	Device    string          `json:"device"`
	Size      int64           `json:"size"`
	Bandwidth int64           `json:"bandwidth,omitempty"`
}

// Step returns its command line.
func (s Unpack) Step() []string { return commandLine("unpack", &s) }

func (s *Unpack) run(ctx context.Context, h Host) error {
	defer func() { _ = os.Remove(s.Temporary) }()
	if err := os.MkdirAll(filepath.Dir(s.Temporary), 0o700); err != nil {
		return err
	}
	image, err := appliance.Unpack(ctx, h.Files, s.Image, s.Size, s.Temporary)
	if err != nil {
		return err
	}
	cp := qemuimg.Copy{
		From: qemuimg.Image{Name: qemuimg.JSONName(image.Node(nil)), Format: image.Format},
		To:   qemuimg.Image{Name: s.Device, Format: storage.Qcow2, Direct: true}, Empty: true, Bandwidth: s.Bandwidth,
	}
	for _, part := range CopySteps(cp, s.Size, image.Files()...) {
		qemuimg.Announce(h.Stdout, part.Phase, s.Size)
		if code := h.runLine(ctx, part.Argv); code != 0 {
			return exitError(code)
		}
	}
	return nil
}

package step

import (
	"context"
	"fmt"
	"io"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

// flatten copies the data of a backing chain into its idle overlay, and then unlinks the chain. Unlike qemu-img rebase, it
// never visits empty space.
type flatten struct {
	Disk    string         `json:"disk"`    // the overlay with its chain, as a qemuimg.ChainName
	Backing string         `json:"backing"` // the chain alone
	Overlay string         `json:"overlay"` // the overlay alone
	Size    int64          `json:"size"`    // of the disk
	Bytes   int64          `json:"bytes"`   // to copy, for the progress
	Secret  api.Encryption `json:"secret,omitzero"`
	// Bandwidth is in MiB/s, or 0.
	Bandwidth int64 `json:"bandwidth,omitempty"`
}

// FlattenStep returns the step that makes a volume independent of its backing chain.
func FlattenStep(v storage.Volume, bytes, bandwidth int64) []string {
	s := &flatten{
		Disk: qemuimg.ChainName(v.Image, v.Backing), Overlay: qemuimg.ChainName(v.Image, nil),
		Size: v.VirtualSize(), Bytes: bytes, Secret: v.Image.Encryption, Bandwidth: bandwidth,
	}
	if len(v.Backing) > 0 { // otherwise a definition hides the image that the header names
		s.Backing = qemuimg.ChainName(v.Backing[0], v.Backing[1:])
	}
	return commandLine("flatten", s)
}

// tool runs qemu-img or qemu-io.
type tool func(stdout io.Writer, argv ...string) error

func (run tool) eachData(image string, visit func(qemuimg.Extent) error) error {
	return qemuimg.EachExtent(func(out io.Writer) error { return run(out, "qemu-img", "map", "--output=json", image) }, func(e qemuimg.Extent) error {
		if e.Zero {
			return nil
		}
		return visit(e)
	})
}

func (s *flatten) run(ctx context.Context, h Host) (err error) {
	var key []byte
	if s.Secret.Format != "" {
		if key, err = h.Secrets.Passphrase(ctx, s.Secret); err != nil {
			return err
		}
	}
	run := tool(func(stdout io.Writer, argv ...string) error {
		if key != nil {
			argv = qemuimg.WithKeyFile(argv, hostfile.SecretRef)
		}
		code, err := h.Files.RunWithSecret(ctx, nil, key, argv, stdout, h.Stderr)
		if code != 0 {
			return exitError(code)
		}
		return err
	})
	if err := s.pull(h, run); err != nil {
		return err
	}
	err = run.eachData(s.Disk, func(e qemuimg.Extent) error {
		if e.Depth > 0 {
			return fmt.Errorf("the data at offset %d was not copied from the backing chain", e.Start)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return run(h.Stdout, "qemu-img", "rebase", "-u", "-t", "directsync", "-f", storage.Qcow2, "-b", "", s.Overlay)
}

// pull reads the data of the chain through the overlay, with copy-on-read.
func (s *flatten) pull(h Host, run tool) error {
	if s.Backing == "" {
		return nil
	}
	const chunk, perRun = 512 << 10, 4096 // a chunk of zeros takes no space
	var commands []string
	var done, slept int64
	flush := func() error {
		err := run(h.Stderr, slices.Concat([]string{"qemu-io", "--copy-on-read", "-t", "none"}, commands, []string{"-cflush", s.Disk})...)
		commands = nil
		qemuimg.Report(h.Stdout, min(1, float64(done)/float64(max(s.Bytes, 1))))
		return err
	}
	err := run.eachData(s.Backing, func(e qemuimg.Extent) (err error) {
		for at, end := e.Start, min(e.Start+e.Length, s.Size); at < end && err == nil; at += chunk {
			length := min(chunk, end-at)
			commands, done = append(commands, fmt.Sprint("-cread -q ", at, " ", length)), done+length
			if due := done * 1000 >> 20 / max(s.Bandwidth, 1); s.Bandwidth > 0 && due > slept {
				commands, slept = append(commands, fmt.Sprint("-csleep ", due-slept)), due
			}
			if len(commands) >= perRun {
				err = flush()
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	return flush()
}

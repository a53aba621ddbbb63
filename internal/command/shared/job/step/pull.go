package step

import (
	"context"
	"fmt"
	"io"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
)

// tool runs qemu-img or qemu-io.
type tool func(stdout io.Writer, argv ...string) error

// toolWith returns a tool that has the passphrase of a disk, if that is encrypted.
func (h Host) toolWith(ctx context.Context, secret api.Encryption) (_ tool, err error) {
	var key []byte
	if secret.Format != "" {
		key, err = h.Secrets.Passphrase(ctx, secret)
		if err != nil {
			return nil, err
		}
	}
	return func(stdout io.Writer, argv ...string) error {
		if key != nil {
			argv = qemuimg.WithKeyFile(argv, hostfile.SecretRef)
		}
		code, err := h.Files.RunWithSecret(ctx, nil, key, argv, stdout, h.Stderr)
		if code != 0 {
			return exitError(code)
		}
		return err
	}, nil
}

func (run tool) eachExtent(image string, visit func(qemuimg.Extent) error) error {
	return qemuimg.EachExtent(func(out io.Writer) error { return run(out, "qemu-img", "map", "--output=json", image) }, visit)
}

// pull copies extents of a backing chain into its idle overlay, with copy-on-read. Unlike qemu-img rebase or a stream job, it
// never visits empty space.
type pull struct {
	host      Host
	run       tool
	disk      string // the name of the overlay with its chain
	size      int64  // of the disk
	cluster   int64  // of an overlay with subclusters, or 0
	bytes     int64  // to copy, for the progress
	bandwidth int64  // MiB/s, or 0

	commands []string // of qemu-io, not yet run
	copied   int64    // bytes
	slept    int64    // milliseconds
}

// data copies an extent, unless the overlay has its own content there.
func (p *pull) data(e qemuimg.Extent) error {
	chunk := max(512<<10, p.cluster) // a chunk of zeros takes no space
	// A read begins with its cluster; see qemuimg.ErrPullCrashes.
	start := e.Start - e.Start%max(1, p.cluster)
	end := min(e.Start+e.Length, p.size)
	for at := start; at < end; at += chunk {
		length := min(chunk, end-at)
		p.copied += at + length - max(at, e.Start)
		if err := p.add(fmt.Sprint("-cread -q ", at, " ", length)); err != nil {
			return err
		}
	}
	return nil
}

// zeros makes an extent of the overlay read as zeros.
func (p *pull) zeros(e qemuimg.Extent) error {
	const chunk = 1 << 30 // qemu-io takes less than 2 GiB
	end := min(e.Start+e.Length, p.size)
	for at := e.Start; at < end; at += chunk {
		if err := p.add(fmt.Sprint("-cwrite -q -z ", at, " ", min(chunk, end-at))); err != nil {
			return err
		}
	}
	return nil
}

func (p *pull) add(command string) error {
	const perRun = 4096
	p.commands = append(p.commands, command)
	if p.bandwidth > 0 {
		due := p.copied * 1000 >> 20 / p.bandwidth
		if due > p.slept {
			p.commands = append(p.commands, fmt.Sprint("-csleep ", due-p.slept))
			p.slept = due
		}
	}
	if len(p.commands) < perRun {
		return nil
	}
	return p.flush()
}

// flush runs the commands so far, and makes their result durable.
func (p *pull) flush() error {
	argv := slices.Concat([]string{"qemu-io", "--copy-on-read", "-t", "none"}, p.commands, []string{"-cflush", p.disk})
	p.commands = nil
	err := p.run(p.host.Stderr, argv...)
	qemuimg.Report(p.host.Stdout, min(1, float64(p.copied)/float64(max(p.bytes, 1))))
	return err
}

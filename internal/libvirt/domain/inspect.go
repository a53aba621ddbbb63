package domain

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// Resource limits for qemu-img. Images are untrusted, and a crafted header can cause unbounded allocation.
const (
	inspectMemory  = "1073741824" // bytes of address space
	inspectCPU     = "10"         // seconds
	inspectTimeout = 30 * time.Second
)

// Inspector reads image headers with qemu-img. The format always comes from the XML or the parent's header and is
// never probed, because a guest can write a qcow2 header that refers to another guest's volume into its own raw disk.
type Inspector struct {
	Runner run.Runner // must find prlimit (util-linux) and qemu-img
}

// Header contains the information read from an image header.
type Header struct {
	Backing *Source // nil if none; has no path if it is not a local device or file
	Data    *Source // external data file, or nil
	Size    int64   // virtual size in bytes
	// Snapshots is the number of internal snapshots.
	Snapshots int
}

// HasHeader reports whether backing references are followed for a format. VMDK can have them too, but is unsuitable
// for block devices and ends the chain.
func HasHeader(format string) bool {
	switch format {
	case "qcow2", "qcow", "qed":
		return true
	}
	return false
}

// Inspect reads the header of one image, whose volume must be active and locked. It does not open formats without
// backing files, such as raw. Returned paths are absolute, and a backing file without a declared format is raw.
func (i *Inspector) Inspect(ctx context.Context, s Source) (Header, error) {
	if !HasHeader(s.Format) || s.Empty() {
		return Header{}, nil
	}
	if !strings.HasPrefix(s.Path, "/") {
		return Header{}, fmt.Errorf("cannot read the image header of %s: not an absolute path", s)
	}
	if s.Sliced {
		return Header{}, fmt.Errorf("cannot read the image header of %s: the image is inside a slice; declare the <backingStore> of the disk", s)
	}
	res, err := i.Runner.Run(ctx, run.Cmd{
		Name: "prlimit",
		Args: []string{
			"--as=" + inspectMemory, "--cpu=" + inspectCPU,
			"qemu-img", "info", "-U", "-f", s.Format, "--output=json", s.Path,
		},
		Timeout: inspectTimeout,
	})
	if err != nil {
		return Header{}, fmt.Errorf("cannot read the image header of %s, format %s: %w", s, s.Format, reason(err))
	}
	h, err := parseInfo(res.Stdout, s)
	if err != nil {
		return Header{}, fmt.Errorf("cannot use the image header of %s, format %s: %w", s, s.Format, err)
	}
	return h, nil
}

// reason replaces the command line in an error with qemu-img's message, the last line of its stderr.
func reason(err error) error {
	var exit *run.ExitError
	if !errors.As(err, &exit) {
		return err
	}
	lines := strings.Split(strings.TrimSpace(exit.Stderr), "\n")
	if last := api.OneLine(lines[len(lines)-1]); last != "" {
		return errors.New(last)
	}
	return err
}

// parseInfo reads the output of `qemu-img info --output=json` (ImageInfo in QEMU's
// qapi/block-core.json) for image s.
func parseInfo(out []byte, s Source) (Header, error) {
	var info struct {
		Format        string `json:"format"`
		Backing       string `json:"backing-filename"`
		BackingFormat string `json:"backing-filename-format"`
		Size          int64  `json:"virtual-size"`
		Snapshots     []any  `json:"snapshots"`
		Specific      struct {
			Data struct {
				DataFile string `json:"data-file"`
			} `json:"data"`
		} `json:"format-specific"`
	}
	if err := json.Unmarshal(object(out), &info); err != nil {
		return Header{}, fmt.Errorf("qemu-img returned invalid JSON: %w", err)
	}
	if info.Format != s.Format {
		return Header{}, fmt.Errorf("qemu-img reports format %q", info.Format)
	}
	h := Header{Size: info.Size, Snapshots: len(info.Snapshots)}
	var err error
	if info.Backing != "" {
		if h.Backing, err = ParseReference(info.Backing, info.BackingFormat, s.Path); err != nil {
			return Header{}, err
		}
		h.Backing.Format = cmp.Or(h.Backing.Format, "raw")
	}
	if info.Specific.Data.DataFile != "" {
		if h.Data, err = ParseReference(info.Specific.Data.DataFile, "raw", s.Path); err != nil {
			return Header{}, fmt.Errorf("data file: %w", err)
		}
	}
	return h, nil
}

// object skips warnings before the JSON object, which starts a line.
func object(out []byte) []byte {
	if i := bytes.Index(append([]byte("\n"), out...), []byte("\n{")); i >= 0 {
		return out[i:]
	}
	return out
}

// Package qemuimg creates, measures and resizes disk images with qemu-img.
package qemuimg

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/directio"
	"virtlvm/internal/base/run"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// Tool implements deps.Images with qemu-img.
type Tool struct {
	*domain.Inspector
	// Runner runs what changes an image.
	Runner run.Runner
	// QEMUVersion asks libvirt. If it is nil, QEMU counts as recent.
	QEMUVersion func(context.Context) (uint64, error)
	// OpenVolume opens a volume for writing. If it is nil or fails, qemu-img also creates the images that need no program.
	OpenVolume func(path string) (*os.File, error)
}

// Node is a block node in QEMU's json: notation.
type Node map[string]any

// JSONName returns the file name that opens a node.
func JSONName(n Node) string {
	text, _ := json.Marshal(n) // strings, numbers and maps only
	return "json:" + string(text)
}

// keyID is the id of the secret object on a qemu-img command line.
const keyID = "key"

// ChainName names an image with exactly the given backing chain, so that qemu-img opens nothing else that a header
// may refer to.
func ChainName(top storage.Layer, backing []storage.Layer) string {
	var below Node
	for _, l := range slices.Backward(append([]storage.Layer{top}, backing...)) {
		n := Node{"driver": l.Format, "file": Node{"filename": l.Path}}
		if l.Format == storage.Qcow2 {
			n["backing"] = below
		}
		if l.Encrypted() && l.Format != storage.Qcow2 {
			n["driver"], n["key-secret"] = storage.LUKS, keyID
		} else if l.Encrypted() {
			n["encrypt.key-secret"] = keyID
		}
		below = n
	}
	return JSONName(below)
}

// ImageSpec describes a new qcow2 image.
type ImageSpec struct {
	Size                   int64
	Backing, BackingFormat string
	Options                []string // see storage.Header
	// Encrypted reserves a LUKS header with a random passphrase, to be replaced by storage.CopyKeys.
	Encrypted bool
	// Passphrase, if set, is the lasting passphrase of an Encrypted image instead.
	Passphrase []byte `json:"-"`
	// ContinueBitmaps continues the dirty bitmaps of the backing image, which must be closed.
	ContinueBitmaps bool
}

// createArgs appends the start of "qemu-img create". It never selects version 2, which has no zero clusters: a copy
// would allocate the whole image.
func createArgs(argv, options []string) []string {
	options = slices.DeleteFunc(slices.Clone(options), func(o string) bool { return o == storage.OptionV2 })
	return withOptions(append(argv, "create", "-q", "-f", storage.Qcow2), options)
}

// Create implements deps.Images.
func (q Tool) Create(ctx context.Context, path string, spec ImageSpec) error {
	options := slices.Clone(spec.Options)
	if spec.Backing != "" && q.CheckPull(ctx, options) != nil {
		options = slices.DeleteFunc(options, func(o string) bool { return o == storage.OptionSubclusters })
	}
	err := q.writeEmpty(ctx, path, spec, options)
	if errors.Is(err, errNeedsQEMU) {
		return q.runCreate(ctx, path, spec, options)
	}
	if err != nil {
		return api.Errorf(api.KindInternal, "cannot create an image on %s: %v", path, err)
	}
	return q.continueBitmaps(ctx, path, spec, nil)
}

// runCreate is Create with qemu-img.
func (q Tool) runCreate(ctx context.Context, path string, spec ImageSpec, options []string) error {
	key := spec.Passphrase
	if spec.Encrypted {
		options = append(options, "encrypt.format=luks", "encrypt.key-secret="+keyID)
	}
	if spec.Encrypted && key == nil {
		key = []byte(rand.Text())
		options = append(options, "encrypt.iter-time=1")
	}
	args := createArgs(nil, options)
	if spec.Backing != "" {
		args = append(args, "-u", "-F", spec.BackingFormat, "-b", spec.Backing)
	}
	for attempt := 1; ; attempt++ {
		res, err := q.run(ctx, key, append(args, path, strconv.FormatInt(spec.Size, 10)))
		if err == nil {
			return q.continueBitmaps(ctx, path, spec, key)
		}
		// Before QEMU 10, the PBKDF benchmark fails at random on a fast CPU.
		if attempt == 20 || !bytes.Contains(res.Stderr, []byte("accurate CPU usage")) {
			return api.Errorf(api.KindInternal, "cannot create an image on %s: %v", path, err)
		}
	}
}

func withOptions(args, options []string) []string {
	if len(options) == 0 {
		return args
	}
	return append(args, "-o", strings.Join(options, ","))
}

// run runs qemu-img. A key is passed in an anonymous memory file, never on the command line or on a disk.
func (q Tool) run(ctx context.Context, key []byte, args []string) (run.Result, error) {
	if key != nil {
		fd, err := unix.MemfdCreate(keyID, unix.MFD_CLOEXEC)
		if err != nil {
			return run.Result{}, err
		}
		defer func() { _ = unix.Close(fd) }()
		if _, err := unix.Write(fd, key); err != nil {
			return run.Result{}, err
		}
		args = slices.Concat(args[:1], []string{"--object", fmt.Sprintf("secret,id=%s,file=/proc/%d/fd/%d", keyID, os.Getpid(), fd)}, args[1:])
	}
	return q.Runner.Run(ctx, run.Cmd{Name: "qemu-img", Args: args})
}

// Resize implements deps.Images.
func (q Tool) Resize(ctx context.Context, name string, size int64, smaller bool, key []byte) error {
	args := []string{"resize", "-q", "-f", storage.Qcow2}
	if smaller {
		args = append(args, "--shrink")
	}
	if res, err := q.run(ctx, key, append(args, name, strconv.FormatInt(size, 10))); err != nil {
		return api.NewError(api.KindInternal, "cannot resize the image: "+strings.ReplaceAll(cmp.Or(strings.TrimSpace(string(res.Stderr)), err.Error()), " '"+name+"'", ""))
	}
	return nil
}

// Measure implements deps.Images.
func (q Tool) Measure(ctx context.Context, size int64, options ...string) (int64, error) {
	res, err := q.run(ctx, nil, withOptions([]string{"measure", "--output=json", "-O", storage.Qcow2, "--size", strconv.FormatInt(size, 10)}, options))
	if err != nil {
		return 0, api.Errorf(api.KindInternal, "cannot measure a qcow2 image: %v", err)
	}
	var answer struct {
		Full int64 `json:"fully-allocated"`
	}
	if err := json.Unmarshal(res.Stdout, &answer); err != nil || answer.Full < size {
		return 0, api.Errorf(api.KindInternal, "cannot measure a qcow2 image: qemu-img printed %q", res.Stdout)
	}
	return answer.Full, nil
}

// Zero implements deps.Images. It does not return while blkdiscard may still be writing.
func (q Tool) Zero(ctx context.Context, device string, offset, length int64) error {
	if punchHole(device, offset, length) == nil {
		return nil
	}
	args := []string{"--zeroout", "--offset", strconv.FormatInt(offset, 10), "--length", strconv.FormatInt(length, 10), device}
	_, err := q.Runner.Run(ctx, run.Cmd{Name: "blkdiscard", Args: args})
	if late, ok := errors.AsType[*run.TimeoutError](err); ok {
		select {
		case <-late.Done:
		case <-ctx.Done():
		}
	}
	return err
}

// punchHole opens the device exclusively, as blkdiscard does.
func punchHole(device string, offset, length int64) error {
	f, err := os.OpenFile(device, os.O_WRONLY|os.O_EXCL, 0)
	if err != nil {
		return err
	}
	return errors.Join(directio.PunchHole(f, offset, length), f.Close())
}

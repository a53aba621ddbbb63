package kinds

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
	"virtlvm/internal/domain"
	"virtlvm/internal/lvm"
	"virtlvm/internal/run"
	"virtlvm/internal/storage"
)

// hostDevice is QEMU's driver for block devices.
const hostDevice = "host_device"

// copySteps are the command lines of a copy, see qemu-img(1). Formats are always said,
// never looked for: the content of a raw disk is its guest's. The page cache is left out,
// so that what is compared has been on the disk. A destination may be larger than what a
// guest sees of the source: no more than that is compared.
func copySteps(p copyPlan, virtual, room int64, driver string) [][]string {
	src, dst := p.sourceName(), device(p.Destination)
	var steps [][]string
	if p.ToFormat == formatQcow2 {
		steps = append(steps, formatStep(dst, virtual))
	}
	convert := []string{"qemu-img", "convert", "-p", "-n", "-t", "none", "-T", "none", "-f", p.Format, "-O", p.ToFormat}
	if p.Bandwidth > 0 {
		convert = append(convert, "-r", strconv.FormatInt(p.Bandwidth*mebibyte, 10))
	}
	compare := []string{"qemu-img", "compare", "-p", "-T", "none"}
	switch {
	case p.ToFormat != formatRaw || room == virtual:
		compare = append(compare, "-f", p.Format, "-F", p.ToFormat, src, dst)
	case p.chain != "":
		compare = append(compare, "-f", p.Format, "-F", p.ToFormat, src, jsonName(node{"driver": formatRaw, "size": virtual, "file": node{"filename": dst}}))
	default:
		compare = append(compare, "--image-opts", imageOpts(p.Format, 0, driver, src), imageOpts(formatRaw, virtual, driver, dst))
	}
	return append(steps, append(convert, src, dst), compare)
}

// compareStep is the number of the step that compares.
func compareStep(p copyPlan) int {
	if p.ToFormat == formatQcow2 {
		return 3
	}
	return 2
}

// imageOpts names an image by options; size, where not 0, is how much of it counts. Names
// of volumes have no comma.
func imageOpts(format string, size int64, driver, path string) string {
	opts := "driver=" + format
	if size > 0 {
		opts += ",size=" + strconv.FormatInt(size, 10)
	}
	return opts + ",file.driver=" + driver + ",file.filename=" + path
}

func formatStep(device string, size int64) []string {
	return []string{"qemu-img", "create", "-q", "-f", formatQcow2, device, strconv.FormatInt(size, 10)}
}

// lastStep is the progress of the step that runs, in thousandths: each ends its own with a
// new line.
func lastStep(out string) int64 { return permille(out[strings.LastIndexByte(out, '\n')+1:]) }

// QemuImg implements kit.Images with qemu-img.
type QemuImg struct {
	*domain.Inspector
	// Runner runs what changes an image.
	Runner run.Runner
}

// node is a block node in QEMU's json: notation.
type node map[string]any

func jsonName(n node) string {
	text, _ := json.Marshal(n) // strings, numbers and maps only
	return "json:" + string(text)
}

// keyID is the id of the secret object on a qemu-img command line.
const keyID = "key"

// chainName names an image with exactly the given backing chain, so that qemu-img opens nothing else that a header
// may refer to.
func chainName(top storage.Layer, backing []storage.Layer) string {
	var below node
	for _, l := range slices.Backward(append([]storage.Layer{top}, backing...)) {
		n := node{"driver": l.Format, "file": node{"filename": l.Path}}
		if l.Format == storage.Qcow2 {
			n["backing"] = below
		}
		if l.Encrypted() {
			n["encrypt.key-secret"] = keyID
		}
		below = n
	}
	return jsonName(below)
}

// ImageSpec describes a new qcow2 image.
type ImageSpec struct {
	Size                   int64
	Backing, BackingFormat string
	Options                []string // see storage.Header
	// Encrypted reserves a LUKS header with a random passphrase, to be replaced by storage.CopyKeys.
	Encrypted bool
}

// Create implements kit.Images.
func (q QemuImg) Create(ctx context.Context, path string, spec ImageSpec) error {
	// Version 2 has no zero clusters: a block copy would allocate the whole image.
	options := slices.DeleteFunc(slices.Clone(spec.Options), func(o string) bool { return o == storage.OptionV2 })
	var key []byte
	if spec.Encrypted {
		key, options = []byte(rand.Text()), append(options, "encrypt.format=luks", "encrypt.iter-time=1", "encrypt.key-secret="+keyID)
	}
	args := withOptions([]string{"create", "-q", "-f", storage.Qcow2}, options)
	if spec.Backing != "" {
		args = append(args, "-u", "-F", spec.BackingFormat, "-b", spec.Backing)
	}
	for attempt := 1; ; attempt++ {
		res, err := q.run(ctx, key, append(args, path, strconv.FormatInt(spec.Size, 10)))
		if err == nil {
			return nil
		}
		// Before QEMU 10, the PBKDF benchmark fails at random on a fast CPU.
		if attempt == 20 || !bytes.Contains(res.Stderr, []byte("accurate CPU usage")) {
			return api.NewError(api.KindInternal, fmt.Sprintf("cannot create an image on %s: %v", path, err))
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
func (q QemuImg) run(ctx context.Context, key []byte, args []string) (run.Result, error) {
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

// Resize implements kit.Images.
func (q QemuImg) Resize(ctx context.Context, name string, size int64, smaller bool, key []byte) error {
	args := []string{"resize", "-q", "-f", storage.Qcow2}
	if smaller {
		args = append(args, "--shrink")
	}
	if res, err := q.run(ctx, key, append(args, name, strconv.FormatInt(size, 10))); err != nil {
		return api.NewError(api.KindInternal, "cannot resize the image: "+strings.ReplaceAll(cmp.Or(strings.TrimSpace(string(res.Stderr)), err.Error()), " '"+name+"'", ""))
	}
	return nil
}

// Measure implements kit.Images.
func (q QemuImg) Measure(ctx context.Context, size int64, options ...string) (int64, error) {
	res, err := q.run(ctx, nil, withOptions([]string{"measure", "--output=json", "-O", storage.Qcow2, "--size", strconv.FormatInt(size, 10)}, options))
	if err != nil {
		return 0, api.NewError(api.KindInternal, fmt.Sprintf("cannot measure a qcow2 image: %v", err))
	}
	var answer struct {
		Full int64 `json:"fully-allocated"`
	}
	if err := json.Unmarshal(res.Stdout, &answer); err != nil || answer.Full < size {
		return 0, api.NewError(api.KindInternal, fmt.Sprintf("cannot measure a qcow2 image: qemu-img printed %q", res.Stdout))
	}
	return answer.Full, nil
}

// Zero implements kit.Images. It does not return while blkdiscard may still be writing.
func (q QemuImg) Zero(ctx context.Context, device string, offset, length int64) error {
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

// splitName takes "vg/lv", or its path, apart.
func splitName(name string) (vg, lv string, err error) {
	return lvm.SplitName(strings.TrimPrefix(name, "/dev/"))
}

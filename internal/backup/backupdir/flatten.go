package backupdir

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/nbdserver"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/disk/tempdir"
)

const (
	keyID = "key"
	// MaxKeys limits the offset and the length of a LUKS header in an image, in bytes.
	MaxKeys = 32 << 20
)

// Secrets provides the passphrases of encrypted disks.
type Secrets interface {
	Passphrase(context.Context, api.Encryption) ([]byte, error)
}

// Reader reads the content of chains with qemu-img.
type Reader struct {
	FS       *hostfile.FS
	Secrets  Secrets
	Progress io.Writer // receives the output of qemu-img -p
	// CanExport says that qemu-nbd is installed.
	CanExport bool
}

// node describes one image to QEMU, regardless of the files that its header names.
func (c Chain) node(format string, file, backing qemuimg.Node) qemuimg.Node {
	if format == storage.Raw {
		if c.Encrypted() {
			file = qemuimg.Node{"driver": storage.LUKS, "key-secret": keyID, "file": file}
		}
		return qemuimg.Node{"driver": format, "size": c.VirtualSize, "file": file}
	}
	n := qemuimg.Node{"driver": format, "file": file, "backing": backing}
	if c.Encrypted() {
		n["encrypt.key-secret"] = keyID
	}
	return n
}

// nodeWith describes the chain, given the protocol node of each image.
func (c Chain) nodeWith(file func(i int) qemuimg.Node) qemuimg.Node {
	var top qemuimg.Node
	for i := range slices.Backward(c.Images) {
		top = c.node(storage.Qcow2, file(i), top)
	}
	return top
}

// nameWith returns the name that opens that node.
func (c Chain) nameWith(file func(i int) qemuimg.Node) string {
	return qemuimg.JSONName(c.nodeWith(file))
}

// name returns the name that opens the files of the chain.
func (c Chain) name() string {
	return c.nameWith(func(i int) qemuimg.Node { return qemuimg.Node{"filename": c.Images[i].File.Ref()} })
}

var jsonName = regexp.MustCompile(`'?json:\{.*\}'?`)

func (r Reader) run(ctx context.Context, c Chain, stdout io.Writer, argv []string) (err error) {
	verb := argv[1]
	runProgram := r.FS.RunWithSecret
	if argv[0] == qemuimg.NBDServer {
		verb = "read"
		runProgram = r.FS.RunReadOnly
	}
	var key []byte
	if c.Encrypted() {
		if key, err = r.Secrets.Passphrase(ctx, c.Encryption); err != nil {
			return err
		}
		argv = qemuimg.WithKeyFile(argv, hostfile.SecretRef)
	}
	var files []hostfile.File
	for _, image := range c.Images {
		files = append(files, image.File)
	}
	var stderr strings.Builder
	code, err := runProgram(ctx, files, key, argv, stdout, &stderr)
	if code != 0 {
		return refuse("cannot %s disk %s: %s", verb, c.Target, api.OneLine(jsonName.ReplaceAllString(stderr.String(), "the image")))
	}
	return err
}

// Measure returns the size of a single unencrypted qcow2 image with the content of a chain.
func (r Reader) Measure(ctx context.Context, c Chain) (int64, error) {
	var out bytes.Buffer
	var size struct{ Required int64 }
	err := r.run(ctx, c, &out, []string{"qemu-img", "measure", "-f", storage.Qcow2, "--output=json", "-O", storage.Qcow2, c.name()})
	if err == nil {
		err = json.Unmarshal(out.Bytes(), &size)
	}
	return size.Required, err
}

// CopyToDevice copies a chain to a new image on a device. See CopyKeys for an encrypted chain.
func (r Reader) CopyToDevice(ctx context.Context, from Source, device, format string) error {
	c := from.Chain
	qemuimg.Announce(r.Progress, "copying "+c.Target, c.VirtualSize)
	// A salvage must see each error where it occurs.
	joinsPieces := c.hasSmallPieces() && !from.Salvage
	var flat nbdserver.File
	flatten := func(images openImages) nbdserver.File {
		if joinsPieces {
			flat = from.flat(images)
		}
		return flat
	}
	return from.serve(ctx, flatten, func(ctx context.Context, socket string) error {
		to := c.node(format, qemuimg.Node{"filename": device, "cache.direct": true}, nil)
		plan := qemuimg.Copy{
			From:  qemuimg.Image{Name: c.Served(socket), Format: storage.Qcow2},
			To:    qemuimg.Image{Name: qemuimg.JSONName(to), Format: format},
			Empty: format == storage.Qcow2, Salvage: from.Salvage,
		}
		if flat != nil {
			raw := qemuimg.Node{"driver": storage.Raw, "file": nbdserver.Node(socket, len(c.Images))}
			plan.From = qemuimg.Image{Name: qemuimg.JSONName(raw), Format: storage.Raw}
		}
		if joinsPieces && r.CanExport && plan.NeedsExport() {
			return r.copyThroughExport(ctx, c, plan)
		}
		plan.Unordered = true
		return r.run(ctx, c, r.Progress, plan.Convert())
	})
}

// hasSmallPieces reports whether qemu-img would copy the chain a few clusters at a time.
func (c Chain) hasSmallPieces() bool { return len(c.Images) > 1 || c.HasCompressed() }

func (r Reader) copyThroughExport(ctx context.Context, c Chain, plan qemuimg.Copy) error {
	serve := func(ctx context.Context, argv []string) error { return r.run(ctx, c, io.Discard, argv) }
	return qemuimg.WithExport(ctx, plan.From, serve, func(socket string) error {
		return r.run(ctx, c, r.Progress, plan.FromExport(socket).Convert())
	})
}

// Spec describes an empty qcow2 image for the content of the chain.
func (c Chain) Spec() qemuimg.ImageSpec {
	return qemuimg.ImageSpec{Size: c.VirtualSize, Encrypted: c.Encrypted()}
}

// keys returns the start of the chain's top image, up to the end of its LUKS header, and that header.
func (r Reader) keys(ctx context.Context, c Chain) (start, header []byte, err error) {
	top := c.Images[0]
	at := top.Header.Keys
	if at.Offset < 0 || at.Offset > MaxKeys || at.Length > MaxKeys {
		return nil, nil, refuse("%s has an invalid encryption header", top.File.Path)
	}
	start = make([]byte, at.Offset+at.Length)
	data, err := r.FS.Read(ctx, top.File, 0, int64(len(start)))
	copy(start, data)
	return start, start[at.Offset:], err
}

// Keys returns the LUKS header of a chain, or nil.
func (r Reader) Keys(ctx context.Context, c Chain) (header []byte, err error) {
	if c.Encrypted() {
		_, header, err = r.keys(ctx, c)
	}
	return header, err
}

// RawSize returns the size of a raw image with the content of a chain, including any LUKS header.
func (r Reader) RawSize(ctx context.Context, c Chain) (int64, error) {
	if !c.Encrypted() {
		return c.VirtualSize, nil
	}
	_, keys, err := r.keys(ctx, c)
	if err != nil {
		return 0, err
	}
	h, err := storage.ParseHeader(keys, storage.LUKS)
	return c.VirtualSize + h.Keys.Length, err
}

// CopyKeys gives a new image the LUKS header of a chain, if it has one, so that all its passphrases remain valid.
func (r Reader) CopyKeys(ctx context.Context, c Chain, path, format string) error {
	if !c.Encrypted() {
		return nil
	}
	start, header, err := r.keys(ctx, c)
	if err != nil {
		return err
	}
	if format == storage.Raw {
		start, format = header, storage.LUKS
	}
	if err := withScratch(start, func(scratch string) error { return storage.CopyKeys(ctx, scratch, path, format) }); err != nil {
		return fmt.Errorf("cannot copy the encryption header of disk %s: %w", c.Target, err)
	}
	return nil
}

// withScratch calls do with a private local file, where access needs no precautions.
func withScratch(content []byte, do func(path string) error) error {
	dir, err := tempdir.Make(os.TempDir(), "image")
	if err != nil {
		return err
	}
	defer dir.Remove()
	file := filepath.Join(dir.Path, "image")
	if err := os.WriteFile(file, content, 0o600); err != nil {
		return err
	}
	return do(file)
}

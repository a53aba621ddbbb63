// Package imagefile inspects and checks disk images from outside the cluster. It parses headers itself, because
// qemu-img opens the files that an image names before it reports them.
package imagefile

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
)

const (
	sector    = 512
	maxHeader = 2 << 20 // the largest qcow2 cluster
)

// Image is one layer of a backing chain. It is stored in plans and job steps.
type Image struct {
	File   hostfile.File `json:"file"`
	Format string        `json:"format"`
	// Data is the data file of a qcow2 image, or the extents of a VMDK descriptor.
	Data []hostfile.File `json:"data,omitempty"`
	// Flat is set for a VMDK descriptor whose only extent is a whole raw image.
	Flat bool `json:"flat,omitempty"`
}

// Description is the result of Inspect.
type Description struct {
	Image
	Header storage.Header // of a VMDK image, only the backing file is set
	// Content is the format that the first bytes suggest, or storage.LUKS. It differs from Format only for raw images.
	Content string
	// LogicalSector and PhysicalSector are the sizes in bytes that a VMDK descriptor states, or 0.
	LogicalSector, PhysicalSector int
}

// Opener authorizes and resolves a file that an image names. role is "data file" or "extent".
type Opener func(role, name string) (hostfile.File, error)

func invalid(f hostfile.File, format string, args ...any) error {
	return api.Errorf(api.KindBadRequest, "%s %s", f.Name(), api.Textf(format, args...))
}

// Inspect reads the header of an image. The format may be empty. It does not follow the backing file.
func Inspect(ctx context.Context, fs *hostfile.FS, f hostfile.File, format string, open Opener) (Description, error) {
	start, err := fs.Read(ctx, f, 0, maxHeader)
	if err != nil {
		return Description{}, err
	}
	d := Description{Image: Image{File: f}, Content: formatByContent(start)}
	d.Format, err = decideFormat(f, start, format)
	switch {
	case d.Format == storage.Qcow2:
		err = d.parseQcow2(start, open)
	case d.Format == VMDK:
		err = d.parseVMDK(start, open)
	case bytes.HasPrefix(start, []byte("LUKS\xba\xbe")):
		d.Content = storage.LUKS
	}
	return d, err
}

func (d *Description) parseQcow2(start []byte, open Opener) (err error) {
	switch d.Header, err = storage.ParseHeader(start, storage.Qcow2); {
	case len(start) < sector:
		return reaches(d.File, sector)
	case err != nil:
		return damaged(d.File, err.Error())
	case d.Header.Unrecognised != "":
		return invalid(d.File, "has %s, which virtlvm does not support; repair or convert it with qemu-img", d.Header.Unrecognised)
	case d.Header.External:
		data, err := open("data file", d.Header.DataFile)
		d.Data = []hostfile.File{data}
		return err
	}
	return nil
}

// Files returns every file of the image.
func (i Image) Files() []hostfile.File { return append([]hostfile.File{i.File}, i.Data...) }

// Node describes the image to QEMU with the given backing node, or none, regardless of its header.
func (i Image) Node(backing qemuimg.Node) qemuimg.Node {
	n := qemuimg.Node{"driver": i.Format, "file": fileNode(i.File)}
	if i.Format == storage.Qcow2 || i.Format == VMDK {
		n["backing"] = backing
	}
	if i.Format == storage.Qcow2 && len(i.Data) > 0 {
		n["data-file"] = fileNode(i.Data[0])
	}
	return n
}

func fileNode(f hostfile.File) qemuimg.Node {
	if f.ByName {
		return qemuimg.Node{"filename": f.Path}
	}
	n := qemuimg.Node{"filename": f.Ref()}
	if f.IsMember() { // QEMU requires whole sectors, to which tar pads each member
		return qemuimg.Node{"driver": storage.Raw, "offset": f.Member.Offset, "size": wholeSectors(f.Size), "file": n}
	}
	return n
}

func wholeSectors(size int64) int64 { return (size + sector - 1) / sector * sector }

func (i Image) args(subcommand string) []string {
	return []string{subcommand, "--output=json", "-f", i.Format, qemuimg.JSONName(i.Node(nil))}
}

// VirtualSize returns the size that a guest sees, in bytes.
func (d Description) VirtualSize(ctx context.Context, fs *hostfile.FS) (int64, error) {
	switch d.Format {
	case storage.Raw:
		return wholeSectors(d.File.Size), nil
	case storage.Qcow2:
		return d.Header.Size / sector * sector, nil
	}
	res, err := fs.Runner(d.Files()...).Run(ctx, run.Cmd{Name: "qemu-img", Args: d.args("info")})
	if res.ExitCode > 0 {
		return 0, invalid(d.File, "is truncated, damaged or an unsupported variant of %s: %s", d.Format, firstMessage(string(res.Stderr)))
	}
	var info struct {
		Size int64 `json:"virtual-size"`
	}
	if err == nil {
		err = json.Unmarshal(res.Stdout, &info)
	}
	return info.Size, err
}

// firstMessage returns qemu-img's first complaint without the json: name of the image.
func firstMessage(stderr string) string {
	line, _, _ := strings.Cut(strings.TrimPrefix(stderr, "qemu-img: "), "\n")
	parts := strings.Split(line, "}': ")
	return parts[len(parts)-1]
}

// Package copytest gives the planners of copies the same sources, and compares their answers with recorded ones.
package copytest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qcow2"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// Sizes in bytes.
const (
	mib     = 1 << 20
	Virtual = 1024 * mib // of every disk
	Extent  = mib / 4    // small, so that rounding hides no difference
	Data    = 3 * mib    // what every qcow2 volume contains
	written = 40 * mib   // by the running guest
	keys    = 2068480    // QEMU's LUKS header
)

// Source is an image to copy.
type Source struct {
	Name string
	storage.Volume
	File hostfile.File // zero for a volume
}

// IsFile reports whether the source is a file or a block device.
func (s Source) IsFile() bool { return s.File.Path != "" }

// MustStayIntact reports whether the source is a qcow2 image that cannot be rewritten. The size of a thin copy of any other file
// is only known by reading that file, which does not exist.
func (s Source) MustStayIntact() bool {
	return s.Image.Format == storage.Qcow2 && (s.Image.Encrypted() || s.Image.Header.Snapshots > 0)
}

// Sources returns volumes, files and a block device with each format and property that a copy must consider.
func Sources() []Source {
	const thick = Virtual + 4*mib
	luks := storage.Header{Keys: storage.Range{Length: keys}}
	snapshots := storage.Header{Snapshots: 2}
	clusters := storage.Header{Options: []string{"cluster_size=131072"}}
	thin := model.ThinTags(Virtual)
	device := file("device", storage.Raw, Virtual, storage.Header{})
	device.File.Device = 1
	return []Source{
		volume("raw", storage.Raw, Virtual, storage.Header{}),
		volume("raw-luks", storage.Raw, Virtual+2*mib, luks),
		volume("qcow2", storage.Qcow2, thick, storage.Header{}),
		volume("qcow2-luks", storage.Qcow2, thick, luks),
		volume("qcow2-snapshots", storage.Qcow2, thick, snapshots),
		volume("qcow2-options", storage.Qcow2, thick, clusters),
		volume("thin", storage.Qcow2, 64*mib, storage.Header{}, thin...),
		volume("thin-luks", storage.Qcow2, 64*mib, luks, thin...),
		overlay(volume("overlay", storage.Qcow2, thick, clusters), "/dev/vg/raw"),
		overlay(volume("thin-overlay", storage.Qcow2, 64*mib, clusters, thin...), "/dev/vg/raw"),
		overlay(volume("relative-overlay", storage.Qcow2, thick, storage.Header{}), "raw"),
		device,
		file("raw-file", storage.Raw, Virtual, storage.Header{}),
		file("raw-luks-file", storage.Raw, Virtual+keys, luks),
		file("qcow2-file", storage.Qcow2, 20*mib, storage.Header{}),
		file("qcow2-luks-file", storage.Qcow2, 20*mib, luks),
		file("qcow2-snapshots-file", storage.Qcow2, 20*mib, snapshots),
		file("qcow2-bloated-file", storage.Qcow2, 2*Virtual, storage.Header{}),
	}
}

func file(name, format string, size int64, header storage.Header) Source {
	s := Source{Name: name, File: hostfile.File{Path: "/images/" + name, Size: size}}
	s.Size = size
	s.Declared = true
	s.Image = storage.Layer{Image: api.Image{Path: s.File.Path, Format: format}, Header: header}
	if format == storage.Qcow2 {
		s.Image.Header.Size = Virtual
	}
	return s
}

func volume(name, format string, size int64, header storage.Header, tags ...string) Source {
	s := file(name, format, size, header)
	s.File = hostfile.File{}
	s.Volume.Volume = model.Volume{ID: model.VolumeID{VG: "vg-id", LV: name + "-id"}, VG: "vg", LV: name, Size: size}
	s.Tags = append(s.Image.Tags(), tags...)
	s.Image.Volume = "vg/" + name
	s.Image.Path = "/dev/vg/" + name
	return s
}

func overlay(s Source, storedName string) Source {
	s.Image.Header.Backing = storedName
	s.Backing = []storage.Layer{{Image: api.Image{Path: "/dev/vg/raw", Format: storage.Raw}, Volume: "vg/raw"}}
	s.Tags = append(s.Tags, model.TagBacking+"raw-id")
	return s
}

// Deps returns a host that has the Sources, and can do no more than to describe and measure them.
func Deps() deps.Deps {
	image := &memory{}
	w := qcow2.NewWriter(image, qcow2.Spec{Size: Virtual})
	if err := w.Data(0, bytes.Repeat([]byte{1}, Data)); err != nil {
		panic(err)
	}
	if err := w.Close(); err != nil {
		panic(err)
	}
	return deps.Deps{Engine: engine{image: image.Bytes()}, Virt: virt{}, Images: images{}, Resolver: &domain.Resolver{}}
}

type memory struct{ bytes.Buffer }

func (m *memory) WriteAt(b []byte, offset int64) (int, error) {
	return copy(m.Bytes()[offset:], b), nil
}

type engine struct {
	deps.Engine
	image []byte // on every volume
}

func (engine) find(name string) storage.Volume {
	all := Sources()
	return all[slices.IndexFunc(all, func(s Source) bool { return s.Image.Volume == name })].Volume
}

func (e engine) Lookup(_ context.Context, name string) (model.Volume, error) {
	return e.find(name).Volume, nil
}

func (e engine) Acquire(ctx context.Context, _ activation.Owner, name string, _ model.Role) (model.Volume, error) {
	return e.Lookup(ctx, name)
}

func (e engine) Describe(_ context.Context, v model.Volume, _ string) storage.Volume {
	return e.find(v.Name())
}

func (engine) HoldsOf(model.VolumeID) []model.Hold { return nil }

func (e engine) Readers(context.Context, string, string) func(string) storage.Reader {
	size := int64(len(e.image))
	return func(string) storage.Reader {
		return func(r storage.Range) ([]byte, error) {
			b := make([]byte, r.Length)
			copy(b, e.image[min(r.Offset, size):])
			return b, nil
		}
	}
}

func (engine) Space(_ context.Context, vg string) (capacity.Group, error) {
	return capacity.Group{Name: vg, Extent: Extent, Size: 100 * Virtual, Free: 100 * Virtual}, nil
}

func (engine) ExtentSize(context.Context, string) (extent, free int64, err error) {
	return Extent, 100 * Virtual, nil
}

type virt struct{ deps.Virt }

func (virt) Written(context.Context, string, string) (int64, error) { return written, nil }

func (virt) SecretUUID(context.Context, api.Encryption) (string, error) { return "secret", nil }

type images struct{ deps.Images }

// Measure allows six clusters for the tables, so that an answer shows whether the options were considered.
func (images) Measure(_ context.Context, size int64, options ...string) (int64, error) {
	return size + 6*storage.ClusterSize(options), nil
}

// Answers is a table with a line for each request.
type Answers struct{ lines []string }

// Add adds the answer to a request, or its refusal.
func (a *Answers) Add(request string, refusal error, format string, args ...any) {
	answer := fmt.Sprintf(format, args...)
	if refusal != nil {
		answer = fmt.Sprintf("%s: %v", api.KindOf(refusal), refusal)
	}
	a.lines = append(a.lines, request+": "+strings.ReplaceAll(answer, "virtlvm.", ""))
}

// Check compares the answers with testdata/copies.txt. With VIRTLVM_RECORD_COPIES=1, it writes that file first.
func (a *Answers) Check(t *testing.T) {
	t.Helper()
	const path = "testdata/copies.txt"
	if os.Getenv("VIRTLVM_RECORD_COPIES") != "" {
		if err := os.WriteFile(path, []byte(strings.Join(a.lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	recorded := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	if len(recorded) != len(a.lines) {
		t.Fatalf("%d answers, but %s has %d", len(a.lines), path, len(recorded))
	}
	for i, line := range a.lines {
		if line != recorded[i] {
			t.Errorf("%s:%d\n got %s\nwant %s", path, i+1, line, recorded[i])
		}
	}
}

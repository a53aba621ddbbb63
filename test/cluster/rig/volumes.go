package rig

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/cluster"
	"virtlvm/test/san"
)

// AddVolume creates a volume.
func (r *Rig) AddVolume(vg, lv string, size int64) {
	r.T.Helper()
	_, err := r.Cluster.SAN.AddLV(vg, san.LVSpec{Name: lv, Size: size})
	require.NoError(r.T, err)
}

// Data is the file behind a volume.
func (r *Rig) Data(name string) string {
	r.T.Helper()
	vg, lv, _ := strings.Cut(name, "/")
	v, err := r.Cluster.SAN.Volume(vg, lv)
	require.NoError(r.T, err)
	return v.Data
}

// Content returns the content of a volume.
func (r *Rig) Content(name string) []byte {
	r.T.Helper()
	data, err := os.ReadFile(r.Data(name))
	require.NoError(r.T, err)
	return data
}

// Exists reports whether a volume exists.
func (r *Rig) Exists(name string) bool {
	vg, lv, _ := strings.Cut(name, "/")
	_, err := r.Cluster.SAN.Volume(vg, lv)
	return err == nil
}

// Tags is AllTags without the identity and the attribution of leftovers, which have their own tests.
func (r *Rig) Tags(name string) []string { return unattributed(r.AllTags(name)) }

func unattributed(tags []string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(tag string) bool {
		return strings.HasPrefix(tag, model.TagLeftover) || strings.HasPrefix(tag, model.TagGuest) || model.IsDiskTag(tag)
	})
}

// AllTags returns the tags of a volume as LVM on host b shows them.
func (r *Rig) AllTags(name string) []string {
	r.T.Helper()
	out, err := r.B.Run("lvs", "--noheadings", "-o", "lv_tags", name)
	require.NoError(r.T, err, out)
	return strings.FieldsFunc(strings.TrimSpace(out), func(c rune) bool { return c == ',' })
}

// Pattern returns the content of vg_san/vm1.
func Pattern() []byte { return bytes.Clone(PatternData) }

// PatternData is the content of vg_san/vm1. It must not be changed; Pattern returns a copy.
var PatternData = bytes.Repeat([]byte("the content of vm1's disk; "), Size/27+1)[:Size]

// State describes the lock and the device of a volume on a host, as LVM has them.
func (r *Rig) State(h *cluster.Host, name string) string {
	r.T.Helper()
	v, err := h.Engine().Lookup(ctx, name)
	require.NoError(r.T, err)
	a, err := h.Engine().StateOf(ctx, v)
	require.NoError(r.T, err)
	return a.String()
}

// CopyArgs copies vg_san/vm1 to vg_two/copy.
var CopyArgs = api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/copy"}

// Arguments that erase and delete vg_san/old. With a throttle of 1 MiB/s a step has 1 MiB, so there are eight.
var (
	EraseArgs  = api.EraseArgs{Volume: "vg_san/old", Throttle: 1}
	DeleteArgs = api.DeleteArgs{Volume: "vg_san/old", Zero: true, Throttle: 1}
)

// SnapshotArgs copies vg_san/vm1 to vg_two/snap with volume.snapshot.
var SnapshotArgs = api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/snap"}

// ThinVirtual is the virtual size of thin volumes.
const ThinVirtual = 64 << 20

// CompactArgs compacts vg_san/vm1.
var CompactArgs = api.CompactArgs{Volume: "vg_san/vm1"}

// SourceIntact checks that nothing has happened to the source, and that vm1 starts from it.
func (r *Rig) SourceIntact() {
	r.T.Helper()
	require.Equal(r.T, Pattern(), r.Content("vg_san/vm1"))
	require.Empty(r.T, r.Tags("vg_san/vm1"))
	require.Equal(r.T, "off", r.State(r.A, "vg_san/vm1"))
	require.NoError(r.T, r.B.Virt.Start(ctx, "vm1"))
}

// Template makes vg_san/base one, with an image on it.
func (r *Rig) Template(image []byte) {
	r.T.Helper()
	_, err := r.Cluster.SAN.AddLV("vg_san", san.LVSpec{Name: "base", Size: Size, Tags: []string{model.TagShared}})
	require.NoError(r.T, err)
	require.NoError(r.T, os.WriteFile(r.Data("vg_san/base"), image, 0o600))
}

// NewWithOldVolume has vg_san/old, full of old data, which no guest names.
func NewWithOldVolume(r *Rig) {
	r.AddVolume("vg_san", "old", Size)
	require.NoError(r.T, os.WriteFile(r.Data("vg_san/old"), Pattern(), 0o600))
}

// Zeros checks that vg_san/old has zeros up to an offset, and its old data from there on.
func (r *Rig) Zeros(to int64) {
	r.T.Helper()
	have := r.Content("vg_san/old")
	require.Equal(r.T, int64(-1), int64(len(bytes.TrimLeft(have[:to], "\x00")))-1, "zeros up to %d", to)
	require.Equal(r.T, Pattern()[to:], have[to:], "old from %d on", to)
}

func (d stepDevice) ReadAt(into []byte, offset int64) (int, error) {
	f, err := os.Open(d.h.Dir + d.path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.ReadAt(into, offset)
}

// ChangeLV runs lvchange on kvm-a.
func (r *Rig) ChangeLV(args ...string) {
	r.T.Helper()
	out, err := r.A.Run(append([]string{"lvchange"}, args...)...)
	require.NoError(r.T, err, out)
}

// WithImageFile points the arguments of an import at a new raw image, or those of an export at an unused name.
func WithImageFile(args any) func(*Rig) {
	return func(r *Rig) {
		path := filepath.Join(r.T.TempDir(), "disk.raw")
		switch a := args.(type) {
		case *api.ImportArgs:
			*a = api.ImportArgs{Source: path, Volume: "vg_two/imported"}
			require.NoError(r.T, os.WriteFile(path, Pattern(), 0o600))
		case *api.ExportArgs:
			*a = api.ExportArgs{Volume: "vg_san/vm1", File: path}
		}
	}
}

func exportedTo(a *api.ExportArgs) func(*Rig) {
	return func(r *Rig) {
		data, err := os.ReadFile(a.File)
		require.NoError(r.T, err)
		assert.True(r.T, bytes.Equal(Pattern(), data))
	}
}

// Tag adds a tag to a volume on kvm-b.
func (r *Rig) Tag(volume, tag string) {
	r.T.Helper()
	out, err := r.B.Run("lvchange", "--addtag", tag, volume)
	require.NoError(r.T, err, out)
}

// Size returns the size of a volume as kvm-b sees it.
func (r *Rig) Size(name string) int64 {
	r.T.Helper()
	v, err := r.B.Engine().Lookup(ctx, name)
	require.NoError(r.T, err)
	return v.Size
}

// GoesOn checks that the guest runs as before, and that nobody else holds anything.
func (r *Rig) GoesOn() {
	r.T.Helper()
	require.Equal(r.T, "ex", r.State(r.A, "vg_san/vm1"))
	require.Empty(r.T, r.Tags("vg_san/vm1"))
	r.Released(r.A)
	require.NoError(r.T, r.A.Virt.Destroy(ctx, "vm1"))
}

// LookUp returns a volume as kvm-a sees it.
func (r *Rig) LookUp(name string) model.Volume {
	r.T.Helper()
	v, err := r.A.Engine().Lookup(ctx, name)
	require.NoError(r.T, err)
	return v
}

// SparseDisk replaces the disk of vm1 with a full-size one that has 1 MiB of data behind 8 MiB of written zeros.
func (r *Rig) SparseDisk(format string) {
	r.Images = &RealImages{Rig: r, Driver: format}
	size := map[string]int64{"raw": ThinVirtual, "qcow2": ThinVirtual + 4<<20}[format]
	require.Zero(r.T, r.A.LVM.Exec(ctx, []string{"lvextend", "-L", fmt.Sprint(size, "b"), "vg_san/vm1"}, io.Discard, io.Discard))
	file := r.Data("vg_san/vm1")
	QEMUTool(r.T, "qemu-img", "create", "-f", format, file, "64M")
	QEMUTool(r.T, "qemu-io", "-f", format, "-c", "write -P 0 0 8M", "-c", "write -P 7 40M 1M", file)
	require.NoError(r.T, os.Truncate(file, size))
	for _, h := range r.Cluster.Hosts {
		_, err := h.Virt.Define(ctx, cluster.XML("vm1", cluster.UUID(1), cluster.Disk{Path: "vm1", Format: format}))
		require.NoError(r.T, err)
	}
}

// SparseImage is SparseDisk with a qcow2 image.
func SparseImage(r *Rig) { r.SparseDisk("qcow2") }

// ThinCopy checks that a volume is thin, takes at most mib MiB and has the data of SparseDisk.
func (r *Rig) ThinCopy(name string, mib int64) {
	r.T.Helper()
	v := r.LookUp(name)
	assert.Subset(r.T, v.Tags, append(model.ThinTags(ThinVirtual), "virtlvm.format=qcow2"))
	assert.NotContains(r.T, fmt.Sprint(v.Tags), model.TagIncomplete)
	assert.LessOrEqual(r.T, v.Size, mib<<20)
	QEMUTool(r.T, "qemu-io", "-r", "-f", "qcow2", "-c", "read -P 0 0 8M", "-c", "read -P 7 40M 1M", r.Data(name))
	QEMUTool(r.T, "qemu-img", "check", "-f", "qcow2", r.Data(name))
}

// Compacted checks that vg_san/vm1 has become thin, and that the temporary volume is gone.
func Compacted(r *Rig) {
	r.ThinCopy("vg_san/vm1", 20)
	assert.False(r.T, r.Exists("vg_san/virtlvm-compact-"+r.LookUp("vg_san/vm1").ID.LV))
}

// AlsoOnB returns the part of an outcome which says that kvm-b's definition has followed a change.
func AlsoOnB(volume string) string {
	return "; " + volume + " is now also in the definition of vm1 on kvm-b"
}

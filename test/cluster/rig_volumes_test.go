package cluster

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
	"virtlvm/test/san"
)

func (r *rig) volume(vg, lv string, size int64) {
	r.t.Helper()
	_, err := r.c.SAN.AddLV(vg, san.LVSpec{Name: lv, Size: size})
	require.NoError(r.t, err)
}

// data is the file behind a volume.
func (r *rig) data(name string) string {
	r.t.Helper()
	vg, lv, _ := strings.Cut(name, "/")
	v, err := r.c.SAN.Volume(vg, lv)
	require.NoError(r.t, err)
	return v.Data
}

func (r *rig) content(name string) []byte {
	r.t.Helper()
	data, err := os.ReadFile(r.data(name))
	require.NoError(r.t, err)
	return data
}

func (r *rig) exists(name string) bool {
	vg, lv, _ := strings.Cut(name, "/")
	_, err := r.c.SAN.Volume(vg, lv)
	return err == nil
}

// tags is allTags without the identity and the attribution of leftovers, which have their own tests.
func (r *rig) tags(name string) []string { return unattributed(r.allTags(name)) }

func unattributed(tags []string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(tag string) bool {
		return strings.HasPrefix(tag, model.TagLeftover) || strings.HasPrefix(tag, model.TagGuest) || model.IsDiskTag(tag)
	})
}

// allTags returns the tags of a volume as LVM on host b shows them.
func (r *rig) allTags(name string) []string {
	r.t.Helper()
	out, err := r.b.Run("lvs", "--noheadings", "-o", "lv_tags", name)
	require.NoError(r.t, err, out)
	return strings.FieldsFunc(strings.TrimSpace(out), func(c rune) bool { return c == ',' })
}

// pattern returns the content of vg_san/vm1.
func pattern() []byte { return bytes.Clone(patternData) }

var patternData = bytes.Repeat([]byte("the content of vm1's disk; "), rigSize/27+1)[:rigSize]

// locks and device of a volume on a host, as LVM has them.
func (r *rig) state(h *Host, name string) string {
	r.t.Helper()
	v, err := h.Engine().Lookup(ctx, name)
	require.NoError(r.t, err)
	a, err := h.Engine().StateOf(ctx, v)
	require.NoError(r.t, err)
	return a.String()
}

var copyArgs = api.CopyArgs{Source: "vg_san/vm1", Destination: "vg_two/copy"}

// With a throttle of 1 MiB/s a step has 1 MiB: there are eight.
var (
	eraseArgs  = api.EraseArgs{Volume: "vg_san/old", Throttle: 1}
	deleteArgs = api.DeleteArgs{Volume: "vg_san/old", Zero: true, Throttle: 1}
)

var snapshotArgs = api.SnapshotArgs{Volume: "vg_san/vm1", To: "vg_two/snap"}

const thinVirtual = 64 << 20

var compactArgs = api.CompactArgs{Volume: "vg_san/vm1"}

// sourceIntact: nothing has happened to the source, and vm1 starts from it.
func (r *rig) sourceIntact() {
	r.t.Helper()
	require.Equal(r.t, pattern(), r.content("vg_san/vm1"))
	require.Empty(r.t, r.tags("vg_san/vm1"))
	require.Equal(r.t, "off", r.state(r.a, "vg_san/vm1"))
	require.NoError(r.t, r.b.Virt.Start(ctx, "vm1"))
}

// template makes vg_san/base one, with an image on it.
func (r *rig) template(image []byte) {
	r.t.Helper()
	_, err := r.c.SAN.AddLV("vg_san", san.LVSpec{Name: "base", Size: rigSize, Tags: []string{model.TagShared}})
	require.NoError(r.t, err)
	require.NoError(r.t, os.WriteFile(r.data("vg_san/base"), image, 0o600))
}

// eraseRig has vg_san/old, full of old data, which no guest names.
func eraseRig(r *rig) {
	r.volume("vg_san", "old", rigSize)
	require.NoError(r.t, os.WriteFile(r.data("vg_san/old"), pattern(), 0o600))
}

// zeros: vg_san/old is zeros up to an offset and old from there on.
func (r *rig) zeros(to int64) {
	r.t.Helper()
	have := r.content("vg_san/old")
	require.Equal(r.t, int64(-1), int64(len(bytes.TrimLeft(have[:to], "\x00")))-1, "zeros up to %d", to)
	require.Equal(r.t, pattern()[to:], have[to:], "old from %d on", to)
}

func (d stepDevice) ReadAt(into []byte, offset int64) (int, error) {
	f, err := os.Open(d.h.dir + d.path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.ReadAt(into, offset)
}

func (r *rig) changeLV(args ...string) {
	r.t.Helper()
	out, err := r.a.Run(append([]string{"lvchange"}, args...)...)
	require.NoError(r.t, err, out)
}

// withImageFile points the arguments of an import at a new raw image, or those of an export at an unused name.
func withImageFile(args any) func(*rig) {
	return func(r *rig) {
		path := filepath.Join(r.t.TempDir(), "disk.raw")
		switch a := args.(type) {
		case *api.ImportArgs:
			*a = api.ImportArgs{Source: path, Volume: "vg_two/imported"}
			require.NoError(r.t, os.WriteFile(path, pattern(), 0o600))
		case *api.ExportArgs:
			*a = api.ExportArgs{Volume: "vg_san/vm1", File: path}
		}
	}
}

func exportedTo(a *api.ExportArgs) func(*rig) {
	return func(r *rig) {
		data, err := os.ReadFile(a.File)
		require.NoError(r.t, err)
		assert.True(r.t, bytes.Equal(pattern(), data))
	}
}

func (r *rig) tag(volume, tag string) {
	r.t.Helper()
	out, err := r.b.Run("lvchange", "--addtag", tag, volume)
	require.NoError(r.t, err, out)
}

func (r *rig) size(name string) int64 {
	r.t.Helper()
	v, err := r.b.Engine().Lookup(ctx, name)
	require.NoError(r.t, err)
	return v.Size
}

// goesOn: the guest runs as before, and nobody else holds anything.
func (r *rig) goesOn() {
	r.t.Helper()
	require.Equal(r.t, "ex", r.state(r.a, "vg_san/vm1"))
	require.Empty(r.t, r.tags("vg_san/vm1"))
	r.released(r.a)
	require.NoError(r.t, r.a.Virt.Destroy(ctx, "vm1"))
}

func (r *rig) lookUp(name string) model.Volume {
	r.t.Helper()
	v, err := r.a.Engine().Lookup(ctx, name)
	require.NoError(r.t, err)
	return v
}

// sparseDisk replaces the disk of vm1 with a full-size one that has 1 MiB of data behind 8 MiB of written zeros.
func (r *rig) sparseDisk(format string) {
	r.images = &realImages{r: r, driver: format}
	size := map[string]int64{"raw": thinVirtual, "qcow2": thinVirtual + 4<<20}[format]
	require.Zero(r.t, r.a.LVM.Exec(ctx, []string{"lvextend", "-L", fmt.Sprint(size, "b"), "vg_san/vm1"}, io.Discard, io.Discard))
	file := r.data("vg_san/vm1")
	qemuTool(r.t, "qemu-img", "create", "-f", format, file, "64M")
	qemuTool(r.t, "qemu-io", "-f", format, "-c", "write -P 0 0 8M", "-c", "write -P 7 40M 1M", file)
	require.NoError(r.t, os.Truncate(file, size))
	for _, h := range r.c.Hosts {
		_, err := h.Virt.Define(ctx, XML("vm1", UUID(1), Disk{Path: "vm1", Format: format}))
		require.NoError(r.t, err)
	}
}

func sparseImage(r *rig) { r.sparseDisk("qcow2") }

// thinCopy checks that a volume is thin, takes at most mib MiB and has the data of sparseDisk.
func (r *rig) thinCopy(name string, mib int64) {
	r.t.Helper()
	v := r.lookUp(name)
	assert.Subset(r.t, v.Tags, append(model.ThinTags(thinVirtual), "virtlvm.format=qcow2"))
	assert.NotContains(r.t, fmt.Sprint(v.Tags), model.TagIncomplete)
	assert.LessOrEqual(r.t, v.Size, mib<<20)
	qemuTool(r.t, "qemu-io", "-r", "-f", "qcow2", "-c", "read -P 0 0 8M", "-c", "read -P 7 40M 1M", r.data(name))
	qemuTool(r.t, "qemu-img", "check", "-f", "qcow2", r.data(name))
}

func compacted(r *rig) {
	r.thinCopy("vg_san/vm1", 20)
	assert.False(r.t, r.exists("vg_san/virtlvm-compact-"+r.lookUp("vg_san/vm1").ID.LV))
}

func alsoOnB(volume string) string {
	return "; " + volume + " is now also in the definition of vm1 on kvm-b"
}

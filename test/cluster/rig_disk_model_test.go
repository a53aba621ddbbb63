package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// diskOf returns the first disk of a guest on host a.
func (r *rig) diskOf(guest string) domain.Disk {
	dom, _, err := r.deps(r.a.Daemon(), &killer{}).Local().Find(guest)
	require.NoError(r.t, err)
	return dom.Disks[slices.IndexFunc(dom.Disks, domain.Disk.Drive)]
}

// layerFiles follows the headers of a guest's disk. The paths are those of the files
// behind the volumes.
func (r *rig) layerFiles(guest string) (layers []storage.Layer) {
	d := r.diskOf(guest)
	for path, format := d.Source.Path, deps.FormatOf(d.Source); path != ""; {
		l := storage.Layer{Volume: strings.TrimPrefix(path, "/dev/")}
		if l.Path, l.Format = r.data(l.Volume), storage.Raw; format == storage.Qcow2 {
			var err error
			l.Header, err = storage.ReadHeader(ctx, l.Path, format)
			require.NoError(r.t, err)
			l.Format = format
		} else if r.images.driver == storage.LUKS {
			l.Encryption.Format = storage.LUKS
		}
		layers, path, format = append(layers, l), l.Header.Backing, l.Header.BackingFormat
	}
	return layers
}

// asQEMU runs a tool on a chain, as the guest's QEMU would access it. The images must fit into their volumes.
func (r *rig) asQEMU(layers []storage.Layer, argv ...string) {
	for _, l := range layers {
		info, err := os.Stat(l.Path)
		require.NoError(r.t, err)
		defer r.images.keepSize(l.Path, info.Size())
	}
	qemuTool(r.t, append(argv, "--object", "secret,id=key,data="+diskPassphrase, qemuimg.ChainName(layers[0], layers[1:]))...)
}

func (r *rig) bitmapsIn(l storage.Layer) (names []string) {
	if l.Header.Bitmaps > 0 {
		_, info := r.images.open(l.Path, storage.Qcow2)
		for _, b := range info.Specific.Data.Bitmaps {
			names = append(names, b.Name)
		}
	}
	return names
}

func (r *rig) editBitmap(l storage.Layer, name string, options ...string) {
	qemuTool(r.t, slices.Concat([]string{"qemu-img", "bitmap", "--object", "secret,id=key,data=" + diskPassphrase}, options, []string{qemuimg.ChainName(l, nil), name})...)
}

// carryBitmaps does what libvirt does after a block commit.
func (r *rig) carryBitmaps(from, to storage.Layer) {
	for _, name := range r.bitmapsIn(from) {
		if to.Format == storage.Qcow2 && !slices.Contains(r.bitmapsIn(to), name) {
			r.editBitmap(to, name, "--add", "--merge", name, "-b", qemuimg.ChainName(from, nil))
		}
	}
}

// diskModel applies operations both to the real images of vm1 and to byte arrays.
type diskModel struct {
	*rig
	want      []byte
	snapshots map[string][]byte
}

// newDiskModel gives vm1 a "raw", "thin" or "luks" disk.
func newDiskModel(r *rig, kind string) *diskModel {
	r.images = &realImages{r: r, driver: kind}
	m := &diskModel{rig: r, want: pattern(), snapshots: map[string][]byte{}}
	disk := Disk{Path: "vm1"}
	switch kind {
	case "thin":
		r.completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/thin", Size: 3 * rigSize, Thin: true})
		m.want, disk = make([]byte, 3*rigSize), Disk{Path: "/dev/vg_two/thin", Format: storage.Qcow2}
	case storage.LUKS:
		qemuTool(r.t, "qemu-img", "create", "--object", keyObject, "-f", kind, "-o", "key-secret=s,iter-time=1", r.data("vg_san/vm1"), "1M")
		r.images.keepSize(r.data("vg_san/vm1"), rigSize)
	}
	doc := string(XML("vm1", UUID(1), disk))
	if kind == storage.LUKS {
		doc = regexp.MustCompile(`(<source dev=[^>]*?)(/>|></source>)`).ReplaceAllString(doc, "$1><encryption format='luks'><secret type='passphrase' uuid='"+diskSecret+"'/></encryption></source>")
		defer func() { m.want = m.read("vm1") }()
	}
	for _, h := range r.c.Hosts {
		_, err := h.Virt.Define(ctx, []byte(doc))
		require.NoError(r.t, err)
	}
	return m
}

// write fills a range with a byte. It first extends a thin volume, as the monitor would.
func (m *diskModel) write(value byte, offset, length int) {
	layers := m.layerFiles("vm1")
	if top := layers[0]; top.Format == storage.Qcow2 {
		usage, err := storage.ReadUsage(ctx, top.Path)
		require.NoError(m.t, err)
		if info, _ := os.Stat(top.Path); usage.End+int64(length)+1<<20 > info.Size() {
			out, err := m.a.Run("lvextend", "-L", fmt.Sprint(info.Size()+rigSize, "b"), top.Volume)
			require.NoError(m.t, err, out)
		}
	}
	how := fmt.Sprint("-P ", value)
	if value == 0 {
		how = "-z"
	}
	m.asQEMU(layers, "qemu-io", "-t", "unsafe", "-c", fmt.Sprintf("write %s %d %d", how, offset, length))
	copy(m.want[offset:], bytes.Repeat([]byte{value}, length))
}

func (m *diskModel) read(guest string) []byte {
	layers, out := m.layerFiles(guest), m.a.dir+"/disk.raw"
	qemuTool(m.t, "qemu-img", "convert", "--object", "secret,id=key,data="+diskPassphrase, qemuimg.ChainName(layers[0], layers[1:]), out)
	data, err := os.ReadFile(out)
	require.NoError(m.t, err)
	return data
}

func (m *diskModel) compare(guest string, want []byte) {
	m.t.Helper()
	got := m.read(guest)
	require.Equal(m.t, len(want), len(got), "size of the disk") //nolint:testifylint // Len would print the disk
	require.True(m.t, bytes.Equal(want, got), "the content differs from the model")
}

// verify compares the content, and the definitions on all live hosts with the headers.
func (m *diskModel) verify() {
	m.t.Helper()
	m.compare("vm1", m.want)
	var volumes []string
	for _, l := range m.layerFiles("vm1") {
		volumes = append(volumes, l.Volume)
	}
	for _, h := range m.c.Hosts {
		if h.Daemon() != nil {
			require.Equal(m.t, volumes, m.declared(h)[0], h.Name)
			require.Empty(m.t, h.Engine().Holding())
		}
	}
}

func (m *diskModel) snapshot(name string) {
	m.completes(api.KindSnapshotCreate, ofVM1(name))
	m.snapshots[name] = slices.Clone(m.want)
}

func (m *diskModel) revert(name string) {
	m.completes(api.KindSnapshotRevert, ofVM1(name))
	m.want = slices.Clone(m.snapshots[name])
}

func (m *diskModel) grow() {
	m.want = append(m.want, make([]byte, rigSize/2)...)
	m.completes(api.KindVolumeResize, api.ResizeArgs{Volume: m.layerFiles("vm1")[0].Volume, Size: int64(len(m.want)), Zeroing: api.Zeroing{Zero: m.layerFiles("vm1")[0].Format == storage.Raw}})
}

// deletion plans a deletion whose block jobs make progress.
func (m *diskModel) deletion(name string) *work {
	w := m.mustAsk(m.a, api.KindSnapshotDelete, ofVM1(name))
	w.tick = func(command.Status) { _ = m.a.Virt.CatchUp(ctx, "vm1", "vda") } // fails without a job
	return w
}

func (m *diskModel) delete(name string) {
	m.t.Helper()
	v := m.deletion(name).end()
	require.Equal(m.t, command.Done, v.Outcome, v.Reason)
	require.NotContains(m.t, v.Reason, "remains")
	delete(m.snapshots, name)
}

// verifyClean checks that no trace of the snapshots is left.
func (m *diskModel) verifyClean() {
	m.t.Helper()
	m.verify()
	require.Len(m.t, m.layerFiles("vm1"), 1)
	all, err := m.a.Engine().ManagedVolumes(ctx)
	require.NoError(m.t, err)
	require.NotRegexp(m.t, `virtlvm\.(layer|record|frozen|shared|incomplete)`, fmt.Sprint(all))
}

func (l *stepLibvirt) Passphrase(ctx context.Context, e api.Encryption) ([]byte, error) {
	return virtOf{l.h, l.r}.Passphrase(ctx, e)
}

// start starts vm1 and removes the line that the fake QEMU writes to a raw disk.
func (m *diskModel) start() error {
	if top := m.declared(m.a)[0][0]; m.exists(top) {
		before := m.content(top)
		defer func() { require.NoError(m.t, os.WriteFile(m.data(top), before, 0o600)) }()
	}
	return m.a.Virt.Start(ctx, "vm1")
}

func (m *diskModel) power(on bool) {
	if on {
		require.NoError(m.t, m.start())
	} else {
		require.NoError(m.t, m.a.Virt.Destroy(ctx, "vm1"))
		released := func() bool { return len(m.a.Engine().HoldsBy(UUID(1))) == 0 }
		require.Eventually(m.t, released, patience, time.Millisecond)
	}
}

package rig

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
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster"
)

// diskOf returns the first disk of a guest on host a.
func (r *Rig) diskOf(guest string) domain.Disk {
	dom, _, err := r.Deps(r.A.Daemon(), &Killer{}).Local().Find(guest)
	require.NoError(r.T, err)
	return dom.Disks[slices.IndexFunc(dom.Disks, domain.Disk.Drive)]
}

// LayerFiles follows the headers of a guest's disk. The paths are those of the files
// behind the volumes.
func (r *Rig) LayerFiles(guest string) (layers []storage.Layer) {
	d := r.diskOf(guest)
	for path, format := d.Source.Path, guestdisk.FormatOf(d.Source); path != ""; {
		l := storage.Layer{Volume: strings.TrimPrefix(path, "/dev/")}
		if l.Path, l.Format = r.Data(l.Volume), storage.Raw; format == storage.Qcow2 {
			var err error
			l.Header, err = storage.ReadHeader(ctx, l.Path, format)
			require.NoError(r.T, err)
			l.Format = format
		} else if r.Images.Driver == storage.LUKS {
			l.Encryption.Format = storage.LUKS
		}
		layers, path, format = append(layers, l), l.Header.Backing, l.Header.BackingFormat
	}
	return layers
}

// AsQEMU runs a tool on a chain, as the guest's QEMU would access it. The images must fit into their volumes.
func (r *Rig) AsQEMU(layers []storage.Layer, argv ...string) {
	for _, l := range layers {
		info, err := os.Stat(l.Path)
		require.NoError(r.T, err)
		defer r.Images.KeepSize(l.Path, info.Size())
	}
	QEMUTool(r.T, append(argv, "--object", "secret,id=key,data="+DiskPassphrase, qemuimg.ChainName(layers[0], layers[1:]))...)
}

// BitmapsIn lists the bitmaps of a layer.
func (r *Rig) BitmapsIn(l storage.Layer) (names []string) {
	if l.Header.Bitmaps > 0 {
		_, info := r.Images.Open(l.Path, storage.Qcow2)
		for _, b := range info.Specific.Data.Bitmaps {
			names = append(names, b.Name)
		}
	}
	return names
}

// EditBitmap runs 'qemu-img bitmap' on a layer.
func (r *Rig) EditBitmap(l storage.Layer, name string, options ...string) {
	QEMUTool(r.T, slices.Concat([]string{"qemu-img", "bitmap", "--object", "secret,id=key,data=" + DiskPassphrase}, options,
		[]string{qemuimg.ChainName(l, nil), name})...)
}

// carryBitmaps does what libvirt does after a block commit.
func (r *Rig) carryBitmaps(from, to storage.Layer) {
	for _, name := range r.BitmapsIn(from) {
		if to.Format == storage.Qcow2 && !slices.Contains(r.BitmapsIn(to), name) {
			r.EditBitmap(to, name, "--add", "--merge", name, "-b", qemuimg.ChainName(from, nil))
		}
	}
}

// DiskModel applies operations both to the real images of vm1 and to byte arrays.
type DiskModel struct {
	*Rig
	Want      []byte
	Snapshots map[string][]byte
}

// NewDiskModel gives vm1 a "raw", "thin" or "luks" disk.
func NewDiskModel(r *Rig, kind string) *DiskModel {
	r.Images = &RealImages{Rig: r, Driver: kind}
	m := &DiskModel{Rig: r, Want: Pattern(), Snapshots: map[string][]byte{}}
	disk := cluster.Disk{Path: "vm1"}
	switch kind {
	case "thin":
		r.Completes(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_two/thin", Size: 3 * Size, Thin: true})
		m.Want, disk = make([]byte, 3*Size), cluster.Disk{Path: "/dev/vg_two/thin", Format: storage.Qcow2}
	case storage.LUKS:
		QEMUTool(r.T, "qemu-img", "create", "--object", KeyObject, "-f", kind, "-o", "key-secret=s,iter-time=1", r.Data("vg_san/vm1"), "1M")
		r.Images.KeepSize(r.Data("vg_san/vm1"), Size)
	}
	doc := string(cluster.XML("vm1", cluster.UUID(1), disk))
	if kind == storage.LUKS {
		doc = regexp.MustCompile(`(<source dev=[^>]*?)(/>|></source>)`).ReplaceAllString(doc,
			"$1><encryption format='luks'><secret type='passphrase' uuid='"+DiskSecret+"'/></encryption></source>")
		defer func() { m.Want = m.Read("vm1") }()
	}
	for _, h := range r.Cluster.Hosts {
		_, err := h.Virt.Define(ctx, []byte(doc))
		require.NoError(r.T, err)
	}
	return m
}

// Write fills a range with a byte. It first extends a thin volume, as the monitor would.
func (m *DiskModel) Write(value byte, offset, length int) {
	layers := m.LayerFiles("vm1")
	if top := layers[0]; top.Format == storage.Qcow2 {
		usage, err := storage.ReadUsage(ctx, top.Path)
		require.NoError(m.T, err)
		if info, _ := os.Stat(top.Path); usage.End+int64(length)+1<<20 > info.Size() {
			out, err := m.A.Run("lvextend", "-L", fmt.Sprint(info.Size()+Size, "b"), top.Volume)
			require.NoError(m.T, err, out)
		}
	}
	how := fmt.Sprint("-P ", value)
	if value == 0 {
		how = "-z"
	}
	m.AsQEMU(layers, "qemu-io", "-t", "unsafe", "-c", fmt.Sprintf("write %s %d %d", how, offset, length))
	copy(m.Want[offset:], bytes.Repeat([]byte{value}, length))
}

// Read returns the content of a guest's first disk.
func (m *DiskModel) Read(guest string) []byte {
	layers, out := m.LayerFiles(guest), m.A.Dir+"/disk.raw"
	QEMUTool(m.T, "qemu-img", "convert", "--object", "secret,id=key,data="+DiskPassphrase, qemuimg.ChainName(layers[0], layers[1:]), out)
	data, err := os.ReadFile(out)
	require.NoError(m.T, err)
	return data
}

// Compare requires that a guest's first disk has the given content.
func (m *DiskModel) Compare(guest string, want []byte) {
	m.T.Helper()
	got := m.Read(guest)
	require.Equal(m.T, len(want), len(got), "size of the disk") //nolint:testifylint // Len would print the disk
	require.True(m.T, bytes.Equal(want, got), "the content differs from the model")
}

// Verify compares the content, and the definitions on all live hosts with the headers.
func (m *DiskModel) Verify() {
	m.T.Helper()
	m.Compare("vm1", m.Want)
	var volumes []string
	for _, l := range m.LayerFiles("vm1") {
		volumes = append(volumes, l.Volume)
	}
	for _, h := range m.Cluster.Hosts {
		if h.Daemon() != nil {
			require.Equal(m.T, volumes, m.Declared(h)[0], h.Name)
			require.Empty(m.T, h.Engine().Holding())
		}
	}
}

// Snapshot takes a snapshot.
func (m *DiskModel) Snapshot(name string) {
	m.Completes(api.KindSnapshotCreate, SnapshotOfVM1(name))
	m.Snapshots[name] = slices.Clone(m.Want)
}

// Revert reverts to a snapshot.
func (m *DiskModel) Revert(name string) {
	m.Completes(api.KindSnapshotRevert, SnapshotOfVM1(name))
	m.Want = slices.Clone(m.Snapshots[name])
}

// Grow enlarges the disk.
func (m *DiskModel) Grow() {
	m.Want = append(m.Want, make([]byte, Size/2)...)
	m.Completes(api.KindVolumeResize, api.ResizeArgs{
		Volume: m.LayerFiles("vm1")[0].Volume, Size: int64(len(m.Want)), Zeroing: api.Zeroing{Zero: m.LayerFiles("vm1")[0].Format == storage.Raw},
	})
}

// Deletion plans a deletion whose block jobs make progress.
func (m *DiskModel) Deletion(name string) *Work {
	w := m.MustAsk(m.A, api.KindSnapshotDelete, SnapshotOfVM1(name))
	w.Tick = func(command.Status) { _ = m.A.Virt.CatchUp(ctx, "vm1", "vda") } // fails without a job
	return w
}

// Delete deletes a snapshot, and requires that nothing of it remains.
func (m *DiskModel) Delete(name string) {
	m.T.Helper()
	v := m.Deletion(name).End()
	require.Equal(m.T, command.Done, v.Outcome, v.Reason)
	require.NotContains(m.T, v.Reason, "remains")
	delete(m.Snapshots, name)
}

// VerifyClean checks that no trace of the snapshots is left.
func (m *DiskModel) VerifyClean() {
	m.T.Helper()
	m.Verify()
	require.Len(m.T, m.LayerFiles("vm1"), 1)
	all, err := m.A.Engine().ManagedVolumes(ctx)
	require.NoError(m.T, err)
	// The guests that were restored beside vm1 are registered.
	all = slices.DeleteFunc(all, func(v model.Volume) bool {
		return v.HasTag(model.TagRegistered) && v.LV != model.RecordLV(cluster.UUID(1))
	})
	require.NotRegexp(m.T, `virtlvm\.(layer|record|frozen|shared|incomplete)`, fmt.Sprint(all))
}

func (l *stepLibvirt) Passphrase(ctx context.Context, e api.Encryption) ([]byte, error) {
	return virtOf{l.h, l.r}.Passphrase(ctx, e)
}

// Start starts vm1 and removes the line that the fake QEMU writes to a raw disk.
func (m *DiskModel) Start() error {
	if top := m.Declared(m.A)[0][0]; m.Exists(top) {
		before := m.Content(top)
		defer func() {
			if bytes.HasPrefix(before, []byte("QFI\xfb")) {
				const runMark = 80 // see storage.SetRunMark
				copy(before[runMark:runMark+4], m.Content(top)[runMark:])
			}
			require.NoError(m.T, os.WriteFile(m.Data(top), before, 0o600))
		}()
	}
	return m.A.Virt.Start(ctx, "vm1")
}

// SetPower starts vm1, or destroys it and waits for the release of its volumes.
func (m *DiskModel) SetPower(on bool) {
	if on {
		require.NoError(m.T, m.Start())
	} else {
		require.NoError(m.T, m.A.Virt.Destroy(ctx, "vm1"))
		released := func() bool { return len(m.A.Engine().HoldsBy(cluster.UUID(1))) == 0 }
		require.Eventually(m.T, released, cluster.Patience, time.Millisecond)
	}
}

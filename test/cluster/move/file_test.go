package move

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// fileMove is a move of vm1's disk, with the paths of both ends.
type fileMove struct {
	*rig.Rig
	args     api.GuestMoveArgs
	from, to string
}

// newFileMove prepares a move such as "file to volume, running".
func newFileMove(r *rig.Rig, name string) fileMove {
	m := fileMove{r, rig.FileToVG, "/dev/vg_san/vm1", "/dev/vg_two/vm1"}
	if strings.HasPrefix(name, "file") {
		m.from = r.VM1InFile("vm1.raw")
	}
	if strings.Contains(name, "to file") {
		m.args = api.GuestMoveArgs{Guest: "vm1", ToDir: r.MountedDir()}
		m.to = m.args.ToDir + "/vm1.raw"
	}
	if strings.HasSuffix(name, "running") {
		r.StartVM1()
	}
	return m
}

func (m fileMove) submit() *rig.Work {
	w := m.MustAsk(m.A, api.KindGuestMove, m.args)
	w.Tick = m.AllCatchUp
	return w
}

// verify checks that all hosts refer to one complete disk, and that the other end is marked or absent.
func (m fileMove) verify(v command.Verdict) {
	t, moved := m.T, v.Outcome == command.Done
	t.Log(v.Reason)
	current, sources, copies := m.from, []string{m.from}, []string(nil)
	if moved {
		current, sources, copies = m.to, []string{m.from + ".superseded-kvm-a-7"}, []string{m.to}
	}
	for _, h := range m.Cluster.Hosts {
		doc, err := os.ReadFile(h.Dir + "/etc/libvirt/qemu/vm1.xml")
		require.NoError(t, err)
		require.Contains(t, string(doc), current, h.Name)
	}
	for end, want := range map[string][]string{m.from: sources, m.to: copies} {
		if found, _ := filepath.Glob(end + "*"); !strings.HasPrefix(end, "/dev/") {
			require.Equal(t, want, found)
		}
	}
	require.Equal(t, moved && m.from == "/dev/vg_san/vm1", len(m.Tags("vg_san/vm1")) == 1)
	require.Equal(t, moved && m.args.ToVG != "", m.Exists("vg_two/vm1"))
	if volume, ok := strings.CutPrefix(current, "/dev/"); ok {
		require.Subset(t, []string{"virtlvm.command=kvm-a-7"}, m.Tags(volume))
		current = m.Data(volume)
	}
	data, err := os.ReadFile(current)
	require.NoError(t, err)
	require.True(t, bytes.Equal(rig.Pattern()[1<<20:], data[1<<20:])) // a running guest writes at the start
	m.Released(m.A)
}

func eachFileMove(t *testing.T, test func(t *testing.T, name string)) {
	for _, ends := range []string{"file to volume", "volume to file", "file to file"} {
		for _, name := range []string{ends, ends + ", running"} {
			t.Run(name, func(t *testing.T) { test(t, name) })
		}
	}
}

func TestMoveFileCrashes(t *testing.T) {
	suite.Sweep(t)
	eachFileMove(t, func(t *testing.T, name string) {
		var m fileMove
		rig.EachCrash(t, func(r *rig.Rig) { m = newFileMove(r, name) }, func(t *testing.T, r *rig.Rig) {
			v := m.submit().End()
			require.Equal(t, r.Kill.Hit == "" || r.Copies+r.Jobs["kvm-a"].Begun() > 0, v.Outcome == command.Done, v.Reason)
			m.verify(v)
		})
	})
}

func TestMoveFileCancelled(t *testing.T) {
	suite.Ordinary(t)
	eachFileMove(t, func(t *testing.T, name string) {
		m := newFileMove(rig.New(t), name)
		w := m.copied()
		w.Cancel("by the operator")
		v := w.End()
		require.Contains(t, v.Reason, "it was cancelled")
		m.verify(v)
	})
}

// copied runs a move up to the point where it would switch.
func (m fileMove) copied() *rig.Work {
	w := m.submit()
	w.Begun = true
	require.NoError(m.T, m.Kind(m.A, w.Kind).Start(ctx, w.Command))
	m.Jobs["kvm-a"].Wait()
	m.AllCatchUp(command.Status{State: command.Running})
	return w
}

func TestMoveFileDisturbed(t *testing.T) {
	suite.Ordinary(t)
	vanish := func(m fileMove) { require.NoError(m.T, os.RemoveAll(m.args.ToDir)) }
	for reason, tt := range map[string]struct {
		move    string
		disturb func(fileMove)
	}{
		"came into use":  {"file to volume", func(m fileMove) { m.StartVM1() }},
		"was modified":   {"file to file", func(m fileMove) { require.NoError(m.T, unix.Utimes(m.from, make([]unix.Timeval, 2))) }},
		"does not exist": {"volume to file", vanish},
		"is available":   {"file to file, running", vanish},
		"has it open": {"file to volume", func(m fileMove) {
			f, err := os.Open(m.from)
			require.NoError(m.T, err)
			m.T.Cleanup(func() { _ = f.Close() })
			require.NoError(m.T, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 101, Len: 1}))
		}},
	} {
		t.Run(reason, func(t *testing.T) {
			m := newFileMove(rig.New(t), tt.move)
			w := m.copied()
			tt.disturb(m)
			v := w.End()
			require.Contains(t, v.Reason, reason)
			m.verify(v)
		})
	}
}

func TestMoveFileKeepsAFileThatTookTheName(t *testing.T) {
	suite.Ordinary(t)
	m := newFileMove(rig.New(t), "volume to file")
	w := m.copied()
	require.NoError(t, os.WriteFile(m.to, nil, 0o600))
	v := w.End()
	require.Contains(t, v.Reason, "another file with that name")
	require.NoError(t, os.Remove(m.to))
	m.verify(v)
}

// The host fails after QEMU has pivoted, and before libvirt has stored the definition.
func TestMoveFileKeepsBothAfterUnrecordedPivot(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.MakeMortal()
	m := newFileMove(r, "file to file, running")
	w := m.copied()
	r.Kill.Arm(0, "pivot", true)
	w.Tries(1)
	require.NoError(t, r.A.Virt.Destroy(ctx, "vm1"))
	r.RedefineVM1(cluster.Disk{Path: m.from})
	assert.Contains(t, w.Tries(2).Reason, "cannot be determined")
	assert.FileExists(t, m.from)
	assert.FileExists(t, m.to)
}

func TestMoveFilePlan(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	refused := func(args api.GuestMoveArgs, text string) {
		t.Helper()
		_, err := r.Ask(r.A, api.KindGuestMove, args)
		assert.ErrorContains(t, err, text)
	}
	for file, volume := range map[string]string{"web.IMG": "web", "my disk.raw": "vm1-vda", "snapshot1": "vm1-vda", ".img": "vm1-vda"} {
		r.VM1InFile(file)
		assert.Equal(t, "vg_two/"+volume, plannedVolumes(r, r.A, api.KindGuestMove, rig.FileToVG)[0].To)
	}
	second, path := r.VM1InFile("vm1.img"), r.VM1InFile("vm1.img")
	refused(rig.GuestMoveArgs, "disks in files were not moved: vda ("+path+")")
	refused(api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_san", Disks: []string{path}}, "vg_san/vm1 already exists")
	refused(api.GuestMoveArgs{Guest: "vm1", ToDir: filepath.Dir(path)}, "already there")
	refused(api.GuestMoveArgs{Guest: "vm1", ToDir: filepath.Dir(second)}, "already exists")
	refused(api.GuestMoveArgs{Guest: "vm1", ToDir: "/etc"}, "only root")
	refused(api.GuestMoveArgs{Guest: "vm1", ToDir: "/srv", Disks: []string{"vda"}, Name: "../x"}, "without a slash")

	r.RedefineVM1(cluster.Disk{Path: path, Format: "qcow2"})
	refused(rig.FileToVG, "header is missing or damaged")
	r.RedefineVM1(cluster.Disk{Path: path}, cluster.Disk{Path: second}, cluster.Disk{Path: "vm1"})
	assert.Equal(t, "vg_two/vm1-vdb", plannedVolumes(r, r.A, api.KindGuestMove,
		api.GuestMoveArgs{Guest: "vm1", ToVG: "vg_two", Disks: []string{"vda", "vdb"}})[2].To)
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestMove, rig.GuestMoveArgs).End().Reason, "vdb ("+second+"); select them with --disk")

	for text, disk := range map[string]cluster.Disk{
		"is a disk of guest vm2": {Path: path},
		"is a backing image of disk vda of guest vm2": {
			Path: second, Extra: "<backingStore type='file'><format type='raw'/><source file='" + path + "'/></backingStore>",
		},
	} {
		_, err := r.B.Virt.Define(ctx, cluster.XML("vm2", cluster.UUID(2), disk))
		require.NoError(t, err)
		refused(rig.FileToVG, text)
	}
	r.B.StopDaemon()
	refused(rig.FileToVG, "cannot determine whether a guest on kvm-b uses")
}

func TestMoveFileOfOddSize(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	const size = 5<<20 + 100
	r.Images = &rig.RealImages{Rig: r}
	require.NoError(t, os.Truncate(r.VM1InFile("vm1.img"), size))
	require.Contains(t, r.MustAsk(r.A, api.KindGuestMove, rig.FileToVG).End().Reason, "the disk grows by")
	require.True(t, bytes.Equal(append(rig.Pattern()[:size], make([]byte, rig.Size-size)...), r.Content("vg_two/vm1")))
}

func TestMoveFileWithRelativeBacking(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	base := r.VM1InFile("base.img")
	top := filepath.Dir(base) + "/vm1.qcow2"
	rig.QEMUTool(t, "qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", "base.img", top)
	r.RedefineVM1(cluster.Disk{Path: top, Format: "qcow2"})
	require.Contains(t, r.MustAsk(r.A, api.KindGuestMove, rig.FileToVG).End().Reason, "still needs the backing image "+base)
	rig.QEMUTool(t, "qemu-img", "compare", base, r.Data("vg_two/vm1"))
	assert.Greater(t, len(r.Content("vg_two/vm1")), rig.Size, "room for the fully allocated image")
}

func TestMoveFileTruncated(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.Images = &rig.RealImages{Rig: r}
	raw := r.VM1InFile("vm1")
	rig.QEMUTool(t, "qemu-img", "convert", "-O", "qcow2", raw, raw+".qcow2")
	require.NoError(t, os.Truncate(raw+".qcow2", rig.Size/2))
	r.RedefineVM1(cluster.Disk{Path: raw + ".qcow2", Format: "qcow2"})
	assert.Contains(t, r.MustAsk(r.A, api.KindGuestMove, rig.FileToVG).End().Reason, "is truncated or damaged")
	assert.FileExists(t, r.DefinedAt())
	assert.False(t, r.Exists("vg_two/vm1"))
}

package san

import (
	"context"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/san/lvm"
	"virtlvm/internal/san/vgread"
)

// readers returns one reader that asks the SAN, and one that reads its files.
func (l *lab) readers(h *Host) []*vgread.Reader {
	deps := vgread.Deps{LVM: lvm.New(h.Runner(), h.SysDir()), Root: h.Dir(), ReadAt: h.ReadAt, Uptime: func() time.Duration { return 0 }}
	asking := vgread.New(deps)
	deps.ReadAt = vgread.Direct(h.Dir())
	return []*vgread.Reader{asking, vgread.New(deps)}
}

func (l *lab) sequence() int {
	l.Helper()
	sequence, err := strconv.Atoi(strings.TrimSpace(l.ok(l.b, "vgs --nolocking --noheadings -o vg_seqno vg_san")))
	require.NoError(l, err)
	return sequence
}

// assertListed compares what a reader returns with the reports.
func (l *lab) assertListed(r *vgread.Reader) {
	l.Helper()
	got, err := r.Read(l.Context(), "vg_san")
	require.NoError(l, err)
	volumes, _, _, err := r.LVM.Inventory(l.Context(), "vg_san")
	require.NoError(l, err)
	vgs, err := r.LVM.VGs(l.Context(), "vg_san")
	require.NoError(l, err)
	assert.Equal(l, volumes, got.Volumes)
	assert.Equal(l, vgs[0], got.VG)
}

func TestEachCommitReachesTheLUNs(t *testing.T) {
	l := newLab(t, "one", "two")
	readers := append(l.readers(l.a), l.readers(l.b)...)
	run := func(line string) func() error { return func() error { l.ok(l.a, line); return nil } }
	for _, change := range []struct {
		name    string
		commits int
		do      func() error
	}{
		{"activation", 0, run("lvchange -aey vg_san/one")},
		{"lvcreate", 1, run("lvcreate -L 8m -n new --addtag b --addtag a --setautoactivation n vg_san")},
		{"tags", 2, run("lvchange --addtag t vg_san/one vg_san/two")},
		{"permission", 1, run("lvchange -p r -k y vg_san/two")},
		{"lvextend", 1, run("lvextend -L +4m vg_san/new")},
		{"lvremove", 1, run("lvremove -y vg_san/new")},
		{"vgchange", 1, run("vgchange --setautoactivation n --addtag site vg_san")},
		{"rename", 1, func() error { return l.san.Rename("kvm-a", "vg_san", "two", "three") }},
		{"resize", 1, func() error { return l.san.ResizeVG("vg_san", 1<<30) }},
		{"second LUN", 1, func() error { return l.san.PlaceOnSecondLUN("vg_san", "three") }},
	} {
		before := l.sequence()
		require.NoError(t, change.do(), change.name)
		assert.Equal(t, before+change.commits, l.sequence(), change.name)
		for _, r := range readers {
			l.assertListed(r)
		}
	}
}

func TestAreaGrowsWithTheVolumes(t *testing.T) {
	l := newLab(t)
	for i := range 6 {
		_, err := l.san.AddLV("vg_san", LVSpec{Name: fmt.Sprint("lv", i), Tags: []string{strings.Repeat("t", 100<<10)}})
		require.NoError(t, err)
		for _, r := range l.readers(l.a) {
			l.assertListed(r)
		}
	}
	assert.Equal(t, "  4190208B\n", l.ok(l.a, "vgs --noheadings --units b -o vg_mda_size vg_san"))
}

func TestNewAndRemovedVGsAreSeen(t *testing.T) {
	l := newLab(t)
	readers := l.readers(l.a)
	assertCount := func(want int) {
		for _, r := range readers {
			versions, err := r.Versions(t.Context())
			require.NoError(t, err)
			assert.Len(t, versions, want)
		}
	}
	assertCount(1)
	require.NoError(t, l.san.AddVG(VGSpec{Name: "vg_new", LockType: LockNone}))
	assertCount(2)
	require.NoError(t, l.san.AddVG(VGSpec{Name: "vg_short", LockType: LockNone}))
	require.NoError(t, l.san.AddVG(VGSpec{Name: "vg_last", LockType: LockDLM}))
	require.NoError(t, l.san.RemoveVG("vg_short"))
	assertCount(3)
	require.NoError(t, l.san.RemoveVG("vg_new"))
	assertCount(2)
}

func TestOnlyLVMListsTheUnusual(t *testing.T) {
	add := func(spec LVSpec) func(*lab) error {
		return func(l *lab) error {
			spec.Name = "odd"
			_, err := l.san.AddLV("vg_san", spec)
			return err
		}
	}
	cases := map[string]func(*lab) error{
		"snapshot":     add(LVSpec{Type: "snapshot", Origin: "one"}),
		"pvmove":       add(LVSpec{Moving: true}),
		"absent LUN":   func(l *lab) error { return l.a.SetLUN("vg_san", LUNAbsent) },
		"failing LUN":  func(l *lab) error { return l.a.SetLUN("vg_san", LUNFails) },
		"unseen":       func(l *lab) error { return l.a.SeeVG("vg_san", false) },
		"no lockspace": func(l *lab) error { return l.a.LockStop("vg_san") },
		"no leases":    func(l *lab) error { l.ok(l.a, "dmsetup wipe_table vg_san-lvmlock"); return nil },
		"flagged PV": func(l *lab) error {
			require.NoError(l, l.b.SetLUN("vg_san", LUNAbsent))
			l.run(l.b, "lvchange --addtag t vg_san/one")
			return nil
		},
	}
	for _, kind := range []string{"striped", "thin-pool", "raid1", "mirror", "cache", "writecache"} {
		cases[kind] = add(LVSpec{Type: kind})
	}
	for name, change := range cases {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, "one")
			readers := l.readers(l.a)
			require.NoError(t, l.san.PlaceOnSecondLUN("vg_san", "one"))
			for _, r := range readers {
				_, err := r.Versions(t.Context())
				require.NoError(t, err)
			}
			require.NoError(t, change(l))
			for _, r := range readers {
				_, err := r.Read(t.Context(), "vg_san")
				require.ErrorIs(t, err, vgread.ErrUnusual)
			}
		})
	}
}

func TestVGLockIsExclusiveBetweenCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, "one", "two")
		assertBusy := func(isBusy bool) {
			for _, r := range l.readers(l.b) {
				if !isBusy {
					l.assertListed(r)
					continue
				}
				_, err := r.Read(t.Context(), "vg_san")
				require.ErrorIs(t, err, vgread.ErrBusy)
			}
		}
		var commits int
		l.san.Wait = func(_ context.Context, _ string, command []string, d time.Duration) {
			if command[0] == "lvchange" && d == delayMetadata {
				assertBusy(commits > 0)
				commits++
			}
		}
		l.ok(l.a, "lvchange --addtag t vg_san/one vg_san/two")
		require.Equal(t, 2, commits)
		assertBusy(false)

		for _, mode := range []string{"ex", "sh"} {
			require.NoError(t, l.a.HoldVGLock("vg_san", mode, "lvremove"))
			assertBusy(mode == "ex")
			require.NoError(t, l.a.ReleaseVGLock("vg_san"))
		}
	})
}

func TestFaultsOfReads(t *testing.T) {
	for _, tt := range []struct {
		fault Fault
		want  error
	}{
		{Fault{Kind: FaultExit, Tool: ToolRead}, syscall.EIO},
		{Fault{Kind: FaultExit, Tool: ToolListing, Match: "vg_san"}, syscall.EIO},
		{Fault{Kind: FaultExit, Tool: ToolListing, Match: "vg_other"}, nil},
		{Fault{Kind: FaultExit, Tool: "lvs"}, nil},
		{Fault{Kind: FaultHang, Tool: ToolRead, Match: PartLease, Stuck: true}, context.DeadlineExceeded},
		{Fault{Kind: FaultHang, Tool: ToolListing}, context.DeadlineExceeded},
		{Fault{Kind: FaultTorn, Tool: ToolRead, Match: PartHeader}, vgread.ErrUnusual},
		{Fault{Kind: FaultTorn, Tool: ToolRead, Match: PartText}, vgread.ErrUnusual},
		{Fault{Kind: FaultTorn, Tool: ToolRead, Times: 1}, nil},
		{Fault{Kind: FaultStaleArea, Tool: ToolRead}, vgread.ErrUnusual},
		{Fault{Kind: FaultVGLocked, Tool: ToolRead}, vgread.ErrBusy},
	} {
		t.Run(fmt.Sprint(tt.fault.Kind, " ", tt.fault.Tool, " ", tt.fault.Match), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLab(t, "one")
				require.NoError(t, l.san.PlaceOnSecondLUN("vg_san"))
				tt.fault.Host = "kvm-a"
				_, err := l.san.AddFault(tt.fault)
				require.NoError(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				readers := l.readers(l.a)
				_, err = readers[0].Read(ctx, "vg_san")
				require.ErrorIs(t, err, tt.want)
				l.assertListed(l.readers(l.b)[0])

				require.NoError(t, l.san.ClearFaults())
				for _, r := range readers {
					l.assertListed(r)
				}
			})
		})
	}
}

func TestFailedListingEndsWithItsLVS(t *testing.T) {
	l := newLab(t, "one")
	_, err := l.san.AddFault(Fault{Kind: FaultExit, Tool: ToolListing, Times: 1, Stderr: "  broken\n"})
	require.NoError(t, err)
	readers := l.readers(l.a)
	for _, r := range readers {
		version, err := r.Version(t.Context(), "vg_san")
		require.NoError(t, err)
		assert.Empty(t, version)
	}
	l.fails(l.a, "lvs vg_san", "broken")
	for _, r := range readers {
		l.assertListed(r)
	}
}

func TestHostThatIsDownReadsNothing(t *testing.T) {
	l := newLab(t)
	device := strings.Fields(l.ok(l.a, "pvs --all --nolocking -o pv_name"))[0]
	_, err := l.a.ReadAt(t.Context(), "/dev/sdz", 0, sectorSize)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.NoError(t, l.a.Crash())
	_, err = l.a.ReadAt(t.Context(), device, 0, sectorSize)
	require.ErrorIs(t, err, errHostDown)
}

package guest

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var sampledPairs = flag.Int("pairs.sample", 40, "the number of pairs of edits that -sweeps.sample tries")

// An edit is a command that changes vm1. n is 1 for the first of a pair and 2 for the second, which never ask for the same.
type edit struct {
	kind string
	args func(n int) any
	// prepare, if set, creates what the command needs.
	prepare func(s *rig.BackupSim, n int)
	// survives checks one host after the command has succeeded.
	survives func(t *testing.T, after edited, n int)
	disks    int // how many it adds
}

// edited is what a host has of vm1 after a pair of commands.
type edited struct {
	*rig.BackupSim
	host    *cluster.Host
	dom     *domain.Domain
	xml     string
	command api.Command
}

func volumeFor(purpose string, n int) string { return fmt.Sprint("vg_san/", purpose, n) }

func createThin(s *rig.BackupSim, volume string) {
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: volume, Size: 1 << 20, Thin: true})
}

func createOverlay(s *rig.BackupSim, n int) {
	createThin(s, volumeFor("base", n))
	s.Must(api.KindVolumeTemplate, api.TemplateArgs{Volume: volumeFor("base", n)})
	s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: volumeFor("top", n), Backing: volumeFor("base", n), Thin: true})
}

// attaching returns a preparation that gives vm1 a disk.
func attaching(purpose string) func(*rig.BackupSim, int) {
	return func(s *rig.BackupSim, n int) {
		createThin(s, volumeFor(purpose, n))
		s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: volumeFor(purpose, n), Persistent: true})
	}
}

var edits = []edit{
	{
		kind:     api.KindGuestSet,
		args:     func(n int) any { return api.GuestSetArgs{Guest: "vm1", AddTags: []string{fmt.Sprint("tag", n)}} },
		survives: func(t *testing.T, after edited, n int) { assert.Contains(t, after.dom.Tags, fmt.Sprint("tag", n)) },
	},
	{
		kind:     api.KindGuestAttach,
		prepare:  func(s *rig.BackupSim, n int) { createThin(s, volumeFor("new", n)) },
		args:     func(n int) any { return api.AttachArgs{Guest: "vm1", Volume: volumeFor("new", n), Persistent: true} },
		survives: func(t *testing.T, after edited, n int) { assert.Contains(t, after.xml, volumeFor("new", n)) },
		disks:    1,
	},
	{
		kind:     api.KindGuestDetach,
		prepare:  attaching("old"),
		args:     func(n int) any { return api.DetachArgs{Guest: "vm1", Disk: volumeFor("old", n), Persistent: true} },
		survives: func(t *testing.T, after edited, n int) { assert.NotContains(t, after.xml, volumeFor("old", n)) },
		disks:    -1,
	},
	{
		kind: api.KindGuestAddDisk,
		args: func(int) any { return api.AddDiskArgs{Guest: "vm1", Size: 1 << 20} },
		survives: func(t *testing.T, after edited, _ int) {
			var added api.DiskResult
			require.NoError(t, json.Unmarshal(after.command.Answer, &added))
			assert.Contains(t, after.xml, added.Volume)
		},
		disks: 1,
	},
	{
		kind:    api.KindVolumeResize,
		prepare: attaching("big"),
		args:    func(n int) any { return api.ResizeArgs{Volume: volumeFor("big", n), Size: 1 << 40} }, // it then needs a larger cache
		survives: func(t *testing.T, after edited, n int) {
			for disk := range strings.SplitSeq(after.xml, "<disk ") {
				if strings.Contains(disk, volumeFor("big", n)) {
					assert.Contains(t, disk, "<metadata_cache>")
				}
			}
		},
	},
	{
		kind: api.KindVolumeFlatten,
		prepare: func(s *rig.BackupSim, n int) {
			createOverlay(s, n)
			s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: volumeFor("top", n), Persistent: true})
		},
		args:     func(n int) any { return api.FlattenArgs{Volume: volumeFor("top", n)} },
		survives: func(t *testing.T, after edited, n int) { assert.NotContains(t, after.xml, volumeFor("base", n)) },
	},
	{
		kind:    api.KindVolumeMove,
		prepare: attaching("far"),
		args:    func(n int) any { return api.MoveArgs{Volume: volumeFor("far", n), ToVG: "vg_two"} },
		survives: func(t *testing.T, after edited, n int) {
			assert.Contains(t, after.xml, "vg_two/"+path.Base(volumeFor("far", n)))
		},
	},
	{
		kind: api.KindSnapshotCreate,
		args: func(n int) any { return api.SnapshotCreateArgs{Guest: "vm1", Name: fmt.Sprint("snap", n)} },
		survives: func(t *testing.T, after edited, n int) {
			snapshots, err := after.Snapshots(after.host.Name, after.dom.Name)
			require.NoError(t, err)
			var names []string
			for _, snapshot := range snapshots {
				names = append(names, snapshot.Name)
			}
			assert.Contains(t, names, fmt.Sprint("snap", n))
			assert.GreaterOrEqual(t, len(after.dom.Disks[0].Backing), len(names), "the layers of vda")
		},
	},
	{
		kind:     api.KindGuestRename,
		args:     func(n int) any { return api.GuestRenameArgs{Guest: "vm1", Name: fmt.Sprint("name", n)} },
		survives: func(t *testing.T, after edited, n int) { assert.Equal(t, fmt.Sprint("name", n), after.dom.Name) },
	},
	{
		kind: api.KindHAEnable,
		args: func(n int) any {
			if n == 1 {
				return api.HAArgs{Guest: "vm1", Priority: new(7)}
			}
			return api.HAArgs{Guest: "vm1", MaxRestarts: new(7)}
		},
		survives: func(t *testing.T, after edited, n int) {
			entry, _ := after.host.Node().Registry.Lookup(after.dom.UUID)
			require.NotNil(t, entry.Guest)
			require.NotNil(t, entry.Guest.HA)
			assert.Equal(t, 7, []int{entry.Guest.HA.Priority, entry.Guest.HA.MaxRestarts}[n-1])
		},
	},
}

// A pairing is a guest, and two commands on it. The first is submitted on kvm-a.
type pairing struct {
	guest      string // registered, running (and registered), or copied (unregistered, and defined on both hosts)
	secondHost string
	pair       [2]edit
}

func allPairings() (all []pairing) {
	for _, first := range edits {
		for _, second := range edits {
			for _, guest := range []string{"registered", "running", "copied"} {
				for _, host := range []string{"kvm-a", "kvm-b"} {
					all = append(all, pairing{guest, host, [2]edit{first, second}})
				}
			}
		}
	}
	return all
}

// Each pair of commands runs with the first one paused before each of its changes and calls to the other host. Whatever it has
// read until then is stale when it continues. Both commands take effect, or one is refused, and the hosts never disagree.
func TestEachPairOfEditsIsKeptOrRefused(t *testing.T) {
	suite.Sweep(t)
	all := allPairings()
	if suite.Sampled() {
		const stride, points = 127, 13 // primes, so that the sample varies in every respect
		for i := range *sampledPairs {
			all[i*stride%len(all)].runPausedAt(t, 1+i%points)
		}
		return
	}
	for _, p := range all {
		point := 1
		for p.runPausedAt(t, point) {
			point++
		}
	}
}

func editOf(kind string) edit {
	return edits[slices.IndexFunc(edits, func(e edit) bool { return e.kind == kind })]
}

func TestAnEditWaitsForABriefOne(t *testing.T) {
	suite.Ordinary(t)
	for _, guest := range []string{"registered", "running", "copied"} {
		for _, host := range []string{"kvm-a", "kvm-b"} {
			t.Run(guest+" "+host, func(t *testing.T) {
				rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
					p := pairing{guest, host, [2]edit{editOf(api.KindGuestSet), editOf(api.KindGuestAttach)}}
					p.prepare(s)

					ended := make(chan api.Command, 1)
					s.Cluster.At.Set(func(_ context.Context, d *cluster.Daemon, at cluster.Point) {
						if d.Host == s.A && at.What == "libvirt" {
							s.Cluster.At.Set(nil)
							go func() { ended <- s.Submit(host, p.pair[1].kind, p.pair[1].args(2)) }()
							time.Sleep(wait.Patience / 2)
							assert.Empty(t, ended, "the attachment has not waited")
						}
					})
					commands := [2]api.Command{s.Must(p.pair[0].kind, p.pair[0].args(1)), <-ended}

					assert.Empty(t, commands[1].Error)
					p.check(t, s, commands, 1)
				})
			})
		}
	}
}

func TestAStartWaitsForAnEditOnAnotherHost(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)

		ended := make(chan api.Command, 1)
		s.Cluster.At.Set(func(_ context.Context, d *cluster.Daemon, at cluster.Point) {
			if d.Host == s.A && at.What == "libvirt" {
				s.Cluster.At.Set(nil)
				go func() { ended <- s.Submit("kvm-b", api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"}) }()
				time.Sleep(wait.Patience / 2)
				assert.Empty(t, ended, "the start has not waited")
			}
		})
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"web"}})

		assert.Empty(t, (<-ended).Error)
		dom, running, err := s.B.Node().Deps().Local().Find("vm1")
		require.NoError(t, err)
		assert.True(t, running)
		assert.Equal(t, []string{"web"}, dom.Tags)
	})
}

// The disk is only in the definition, so its volume can be flattened on a host that cannot lock the guest's record.
func TestAnEditOfAGuestThatRunsElsewhereCausesNoConflict(t *testing.T) {
	suite.Sweep(t)
	step := 1
	if suite.Sampled() {
		step = 4
	}
	p := pairing{"running", "kvm-b", [2]edit{editOf(api.KindVolumeFlatten), editOf(api.KindGuestSet)}}
	for point, reached := 1, true; reached && !t.Failed(); point += step {
		t.Run(fmt.Sprint(point), func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				s.Must(api.KindGuestRegister, rig.VM1Args)
				s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"})
				createOverlay(s, 1)
				s.Must(api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: volumeFor("top", 1), Config: true})

				var commands [2]api.Command
				commands, reached = p.overlap(s, point)

				assert.Equal(t, "kvm-a", commands[0].Executor)
				assert.Empty(t, commands[0].Error+commands[1].Error)
				p.check(t, s, commands, 2)
			})
		})
	}
}

// runPausedAt reports whether the first command has reached the point, and the test has passed.
func (p pairing) runPausedAt(t *testing.T, point int) (reached bool) {
	name := fmt.Sprintf("%s %s at %d %s on %s", p.guest, p.pair[0].kind, point, p.pair[1].kind, p.secondHost)
	passed := t.Run(name, func(t *testing.T) {
		rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
			p.prepare(s)
			disks := len(editedOn(s, s.A).dom.Disks)
			var commands [2]api.Command
			commands, reached = p.overlap(s, point)
			p.check(t, s, commands, disks)
		})
	})
	return passed && reached
}

func (p pairing) prepare(s *rig.BackupSim) {
	s.AddGuest(1)
	for i, e := range p.pair {
		if e.prepare != nil {
			e.prepare(s, i+1)
		}
	}

	if p.guest == "copied" {
		require.NoError(s.T, s.Run("kvm-b", s.DefinitionOf(s.A, "vm1"), "virsh", "define", "/dev/stdin"))
		return
	}
	s.Must(api.KindGuestRegister, rig.VM1Args)
	if p.guest == "running" {
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
	}
}

// overlap runs the second command while the first one is paused, or else after it. The pause is short enough to wait for.
func (p pairing) overlap(s *rig.BackupSim, point int) (commands [2]api.Command, reached bool) {
	ended := make(chan struct{})
	runSecond := func() {
		defer close(ended)
		commands[1] = s.Submit(p.secondHost, p.pair[1].kind, p.pair[1].args(2))
	}

	var remaining atomic.Int64
	remaining.Store(int64(point))
	s.Cluster.At.Set(func(_ context.Context, _ *cluster.Daemon, at cluster.Point) {
		counts := !at.After && (at.Kind == "change" || at.Kind == "call")
		if !counts || remaining.Add(-1) != 0 {
			return
		}
		s.T.Logf("paused at: %s", at)
		go runSecond()
		select {
		case <-ended:
		case <-time.After(wait.Patience / 3):
		}
	})
	commands[0] = s.Submit("kvm-a", p.pair[0].kind, p.pair[0].args(1))
	reached = remaining.Swap(-1) <= 0

	if !reached {
		runSecond()
	}
	<-ended
	return commands, reached
}

// check is given the number of disks before the commands.
func (p pairing) check(t *testing.T, s *rig.BackupSim, commands [2]api.Command, disks int) {
	state := s.Observe()
	for i, c := range commands {
		report := fmt.Sprint(c.Error, c.Outcome, c.Warnings)
		t.Logf("%s: %s", p.pair[i].kind, report)
		assert.NotContains(t, report, "guest resolve")
		assert.False(t, c.ID != 0 && c.Finished.IsZero(), "%s has not ended", c.Kind)
		if c.Error != "" {
			continue
		}

		disks += p.pair[i].disks
		for _, h := range s.Live() {
			after := editedOn(s, h)
			after.command = c
			p.pair[i].survives(t, after, i+1)
		}
	}

	// Each succeeds alone, except that a running guest cannot be renamed.
	mayBothFail := p.guest == "running" && p.pair[0].kind == api.KindGuestRename && p.pair[1].kind == api.KindGuestRename
	assert.True(t, mayBothFail || commands[0].Error == "" || commands[1].Error == "", "both were refused")

	a, b := editedOn(s, s.A), editedOn(s, s.B)
	assert.Len(t, a.dom.Disks, disks)
	assert.Equal(t, a.dom.Name, b.dom.Name)
	assert.Equal(t, a.dom.Tags, b.dom.Tags)
	assert.ElementsMatch(t, a.dom.Disks, b.dom.Disks)

	entry, registered := s.A.Node().Registry.Lookup(a.dom.UUID)
	if registered {
		assert.Empty(t, entry.Guest.Conflicts)
	}
	needsRecord := registered || p.pair[0].kind == api.KindSnapshotCreate || p.pair[1].kind == api.KindSnapshotCreate
	if !needsRecord {
		assert.NotContains(t, state.Volumes, "vg_san/"+model.RecordLV(a.dom.UUID))
	}
	if p.guest != "running" {
		s.Must(api.KindGuestStart, api.StartArgs{Guest: a.dom.Name})
	}
}

func editedOn(s *rig.BackupSim, h *cluster.Host) edited {
	dom, err := h.Node().Deps().Local().Definition("", cluster.UUID(1))
	require.NoError(s.T, err)
	require.NotNil(s.T, dom, h.Name)
	return edited{BackupSim: s, host: h, dom: dom, xml: s.DefinitionOf(h, dom.Name)}
}

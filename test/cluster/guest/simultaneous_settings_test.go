package guest

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	guestset "virtlvm/internal/command/guest/set"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const oneMiB = 1 << 20

func settingsOn(s *rig.BackupSim, h *cluster.Host) api.GuestSettings {
	s.T.Helper()
	settings, err := guestset.Settings(h.Node().Deps())(ctx, "vm1")
	require.NoError(s.T, err)
	return settings
}

// overtake plans a command on kvm-a, and carries it out after kvm-b has completed another one of the same type.
func overtake(s *rig.BackupSim, kind string, slow, fast any) command.Verdict {
	s.T.Helper()
	planned := s.MustAsk(s.A, kind, slow)
	verdict := s.MustAsk(s.B, kind, fast).End()
	require.Equal(s.T, command.Done, verdict.Outcome, verdict.Reason)
	return planned.End()
}

// allAtOnce submits commands on both hosts in turn, and requires their success.
func allAtOnce(s *rig.BackupSim, count int, kind string, args func(n int) any) {
	var commands sync.WaitGroup
	for n := range count {
		commands.Go(func() {
			c := s.Submit([]string{"kvm-a", "kvm-b"}[n%2], kind, args(n))
			assert.Empty(s.T, c.Error, "command %d", n)
			assert.False(s.T, c.Finished.IsZero(), "command %d is %s", n, c.State)
		})
	}
	commands.Wait()
}

func TestSimultaneousTagsAreAllKept(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range map[string]struct {
		count             int
		registered, start bool
	}{
		"registered":   {count: 100, registered: true},
		"running":      {count: 10, registered: true, start: true},
		"unregistered": {count: 10},
	} {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.AddGuest(1)
				if tt.registered {
					s.Must(api.KindGuestRegister, rig.VM1Args)
				}
				if tt.start {
					s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"})
				}
				allAtOnce(s, tt.count, api.KindGuestSet, func(n int) any {
					return api.GuestSetArgs{Guest: "vm1", AddTags: []string{fmt.Sprint("t", n)}}
				})
				for _, h := range s.Live() {
					assert.Len(t, settingsOn(s, h).Tags, tt.count, h.Name)
				}
			})
		})
	}
}

// A queue that takes longer than a command may otherwise wait for its start keeps its order, and loses only what is cancelled.
func TestSettingsQueueForAsLongAsTheyAdvance(t *testing.T) {
	suite.Ordinary(t)
	slowDown := func(_ *cluster.Host, d *deps.Deps) { d.Virt = slowEdit{d.Virt} }
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
		manager := s.A.Node().Commands()
		var ids []int64
		for n := range 6 {
			args := api.GuestSetArgs{Guest: "vm1", AddTags: []string{fmt.Sprint("t", n)}, Description: new(fmt.Sprint(n))}
			c, err := manager.Request(ctx, command.NewRequest(api.KindGuestSet, "", args), "operator uid 0")
			require.NoError(t, err)
			ids = append(ids, c.ID)
		}
		_, err := manager.Cancel(ctx, ids[2], api.CancelRequest{}, "operator uid 0")
		require.NoError(t, err)

		time.Sleep(time.Minute)
		last, err := manager.View(ctx, ids[5], false)
		require.NoError(t, err)
		require.NotNil(t, last.Progress)
		assert.Equal(t, fmt.Sprintf("waiting: command %d comes first", ids[0]), last.Progress.Phase)

		manager.AwaitEnd(ctx, ids[5])
		settings := settingsOn(s, s.A)
		assert.Equal(t, []string{"t0", "t1", "t3", "t4", "t5"}, settings.Tags)
		assert.Equal(t, "5", settings.Description)
	}, slowDown)
}

// slowEdit is a libvirt that takes minutes to change a running guest.
type slowEdit struct{ deps.Virt }

func (v slowEdit) EditLive(ctx context.Context, uuid string, edit domainedit.Edit) error {
	time.Sleep(3 * time.Minute)
	return v.Virt.EditLive(ctx, uuid, edit)
}

func TestSettingsApplyToWhatIsThereUnderTheLock(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		addBridge(t, s.A, "1")
		addBridge(t, s.B, "1")
		s.Must(api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"scratch"}})
		both := func(slow, fast api.GuestSetArgs) api.GuestSettings {
			slow.Guest = "vm1"
			fast.Guest = "vm1"
			verdict := overtake(s, api.KindGuestSet, slow, fast)
			require.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
			return settingsOn(s, s.B)
		}

		now := both(api.GuestSetArgs{AddTags: []string{"web"}}, api.GuestSetArgs{AddTags: []string{"prod"}, RemoveTags: []string{"scratch"}})
		assert.Equal(t, []string{"prod", "web"}, now.Tags)

		addOne := api.GuestSetArgs{AddNetworks: []string{"br0"}}
		count := len(now.Interfaces)
		now = both(addOne, addOne)
		require.Len(t, now.Interfaces, count+1, "the second command finds the interface")

		mac := now.Interfaces[count].MAC
		now = both(api.GuestSetArgs{Interface: mac, Network: "br0,link=down"}, api.GuestSetArgs{Interface: mac, Network: "br0,vlan=7"})
		assert.Contains(t, now.Interfaces[count].String(), "vlan=7")
		assert.True(t, now.Interfaces[count].Down)

		now = both(api.GuestSetArgs{Protect: new(false)}, api.GuestSetArgs{Protect: new(true), Freeze: new(false)})
		assert.False(t, now.Protected, "the later command decides, although its plan had nothing to do")
		assert.True(t, now.NoFreeze)
	})
}

func TestAttachmentsOfTwoHostsGetDifferentTargets(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		createThin(s, "vg_san/slow")
		createThin(s, "vg_san/fast")

		slow := s.MustAsk(s.A, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/slow"})
		s.SucceedsOn(s.B, api.KindGuestAttach, api.AttachArgs{Guest: "vm1", Volume: "vg_san/fast"})
		assert.Contains(t, slow.EndsAs(command.Done), "vg_san/slow as disk vdc")
		assert.Contains(t, string(slow.Result), `"vdc"`)
		assert.Len(t, editedOn(s, s.B).dom.Disks, 3)
	})
}

func TestNewDisksOfTwoHostsAreBothAdded(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)

		allAtOnce(s, 2, api.KindGuestAddDisk, func(int) any { return api.AddDiskArgs{Guest: "vm1", Size: 32 << 20} })
		assert.Len(t, editedOn(s, s.B).dom.Disks, 3)
	})
}

func TestRepeatedSettingKeepsLaterTags(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		first := s.MustAsk(s.A, api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"a"}})
		first.EndsAs(command.Done)
		s.SucceedsOn(s.B, api.KindGuestSet, api.GuestSetArgs{Guest: "vm1", AddTags: []string{"b"}})
		first.EndsAs(command.Done) // its daemon had died before it journalled the verdict
		assert.Equal(t, []string{"a", "b"}, settingsOn(s, s.B).Tags)
	})
}

func TestConfirmedInterfaceIsAdded(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		addBridge(t, s.A, "1")
		addBridge(t, s.B, "1")
		args := map[string]any{"guest": "vm1", "add_networks": []string{"br0"}, "boot": []string{"network", "disk"}, "protect": true}
		plan, err := s.A.Node().Commands().Preview(command.AsDaemon(ctx), command.NewRequest(api.KindGuestSet, "", args))
		require.NoError(t, err)
		var properties []string
		for _, change := range plan.Changes {
			properties = append(properties, change.Property)
		}
		assert.ElementsMatch(t, []string{"new interface", "boot order", "delete protection"}, properties)

		args[api.ArgConfirmed] = plan.Digest
		c, err := s.A.Node().Commands().Request(ctx, command.NewRequest(api.KindGuestSet, "", args), "operator uid 0")
		require.NoError(t, err)
		s.A.Node().Commands().AwaitEnd(ctx, c.ID)
		assert.Contains(t, s.DefinitionOf(s.A, "vm1"), "br0")
	})
}

// withDisk runs a test for a raw and for a thin volume of 16 MiB. The volume of the thin one keeps its size while the disk grows.
func withDisk(t *testing.T, test func(t *testing.T, s *rig.BackupSim, size func() int64)) {
	for name, thin := range map[string]bool{"raw": false, "thin": true} {
		t.Run(name, func(t *testing.T) {
			rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
				s.Must(api.KindVolumeCreate, api.CreateArgs{Volume: "vg_san/disk", Size: 16 * oneMiB, Thin: thin})
				_, err := s.A.Engine().Deactivate(ctx, api.VolumeRequest{Volume: "vg_san/disk"}, "operator") // so that any host can resize it
				require.NoError(t, err)
				test(t, s, func() int64 {
					engine := s.B.Node().Deps().Engine
					volume, err := engine.Lookup(ctx, "vg_san/disk")
					require.NoError(t, err)
					return engine.Describe(ctx, volume, "").VirtualSize() / oneMiB
				})
			})
		})
	}
}

func TestResizeAppliesToTheSizeUnderTheLock(t *testing.T) {
	suite.Ordinary(t)
	grow := api.ResizeArgs{Volume: "vg_san/disk", Size: 4 * oneMiB, Add: true}
	shrink := api.ResizeArgs{Volume: "vg_san/disk", Size: 4 * oneMiB, Subtract: true, Shrink: true}
	withDisk(t, func(t *testing.T, s *rig.BackupSim, size func() int64) {
		verdict := overtake(s, api.KindVolumeResize, grow, grow)
		assert.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
		assert.Contains(t, verdict.Reason, "to 24.00 MiB")
		assert.EqualValues(t, 24, size())

		verdict = overtake(s, api.KindVolumeResize, shrink, grow)
		assert.Contains(t, verdict.Reason, "it was resized by another command, from 24.00 MiB to 28.00 MiB")
		assert.EqualValues(t, 28, size())

		verdict = overtake(s, api.KindVolumeResize, shrink, shrink)
		assert.Equal(t, command.NotDone, verdict.Outcome, "it has removed nothing")
		assert.EqualValues(t, 24, size())

		verdict = overtake(s, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/disk", Size: 20 * oneMiB, Shrink: true}, grow)
		assert.Equal(t, command.NotDone, verdict.Outcome)
		assert.EqualValues(t, 28, size())

		verdict = overtake(s, api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/disk", Size: 40 * oneMiB}, grow)
		assert.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
		assert.EqualValues(t, 40, size())

		all := api.ResizeArgs{Volume: "vg_san/disk", Size: 40 * oneMiB, Subtract: true, Shrink: true}
		s.Rejects(api.KindVolumeResize, all, "cannot shrink vg_san/disk by 40.00 MiB: its size is 40.00 MiB")
		s.Rejects(api.KindVolumeResize, api.ResizeArgs{Volume: "vg_san/disk", Size: oneMiB, Subtract: true}, "subtract requires shrink")
	})
}

func TestSimultaneousExtensionsAddUp(t *testing.T) {
	suite.Ordinary(t)
	withDisk(t, func(t *testing.T, s *rig.BackupSim, size func() int64) {
		allAtOnce(s, 6, api.KindVolumeResize, func(int) any { return api.ResizeArgs{Volume: "vg_san/disk", Size: 4 * oneMiB, Add: true} })
		assert.EqualValues(t, 40, size())
	})
}

func TestPlansOfThePreviousReleaseFinish(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		for kind, args := range map[string]any{
			api.KindGuestSet:     api.GuestSetArgs{Guest: "vm1", CPUs: 2, AddTags: []string{"web"}, Protect: new(true)},
			api.KindVolumeResize: api.ResizeArgs{Volume: "vg_san/vm1", Size: 4 * oneMiB, Add: true},
		} {
			work := s.MustAsk(s.A, kind, args)
			var plan map[string]json.RawMessage
			require.NoError(t, json.Unmarshal(work.Command.Plan, &plan))
			for _, field := range []string{"provisional", "relative", "from"} {
				delete(plan, field)
			}
			work.Command.Plan, _ = json.Marshal(plan)
			work.EndsAs(command.Done)
		}
		now := settingsOn(s, s.A)
		assert.Equal(t, []any{2, []string{"web"}, true}, []any{now.CPUs, now.Tags, now.Protected})
	})
}

func TestBackupSettingsOfTwoHostsAreBothKept(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, rig.VM1Args)
		for _, target := range []string{"vdb", "vdc"} {
			s.Must(api.KindGuestAddDisk, api.AddDiskArgs{Guest: "vm1", Size: oneMiB, Target: target})
		}
		s.SetPolicy(api.BackupPolicySetArgs{Schedule: api.Never})

		verdict := overtake(s, api.KindBackupPolicySet,
			api.BackupPolicySetArgs{Name: "nightly", Daily: new(3)}, api.BackupPolicySetArgs{Name: "nightly", Weekly: new(5)})
		assert.Equal(t, command.Done, verdict.Outcome, verdict.Reason)
		verdict = overtake(s, api.KindBackupExclude,
			api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdb"}}, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vdc"}})
		assert.Equal(t, command.Done, verdict.Outcome, verdict.Reason)

		stored, err := s.B.Node().Deps().Policies().Read(ctx)
		require.NoError(t, err)
		assert.Equal(t, 3, stored.Policies["nightly"].Daily)
		assert.Equal(t, 5, stored.Policies["nightly"].Weekly)
		assert.Equal(t, []string{"vdb", "vdc"}, stored.Guests[cluster.UUID(1)].Excluded)
	})
}

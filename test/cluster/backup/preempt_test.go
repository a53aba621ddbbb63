package backup

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// duringScheduledBackup runs a test while the scheduled backup of vm1 waits, as it would for a prune.
func duringScheduledBackup(t *testing.T, isRunning bool, test func(t *testing.T, s *rig.BackupSim)) {
	t.Helper()
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "vm1"})
		if isRunning {
			s.StartOn(s.A)
		}
		takeBackup(s)
		s.SetPolicy(api.BackupPolicySetArgs{})
		unlock, err := new(hostfile.FS).Lock(ctx, hostfile.File{Path: s.Dir + "/vm1/.lock"}, true)
		require.NoError(t, err)
		s.Offset.Add(int64(13 * time.Hour))
		for _, h := range slices.Repeat(s.Live(), 2) {
			h.Node().Backups().Pass(ctx)
		}
		time.Sleep(5 * time.Second)
		require.True(t, isBackingUp(s))

		test(t, s)
		unlock()
		s.After(0)
	})
}

func isBackingUp(s *rig.BackupSim) bool {
	commands := slices.Concat(s.A.Node().Commands().Executing(ctx), s.B.Node().Commands().Executing(ctx))
	return slices.ContainsFunc(commands, func(c command.Command) bool { return command.IsScheduledBackup(c) && c.Cancelled == "" })
}

type request struct {
	kind string
	args any
}

func TestRefusedCommandSparesScheduledBackup(t *testing.T) {
	suite.Ordinary(t)
	for isRunning, refusals := range map[bool]map[string]request{
		false: {
			"is not running; start": {api.KindGuestPause, api.PauseArgs{Guest: "vm1"}},
			"is not running; use":   {api.KindGuestReboot, api.StopArgs{Guest: "vm1"}},
			"kvm-x":                 {api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-x"}},
			"is registered":         {api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-x", Offline: true}},
		},
		true: {
			"omit --shutdown-timeout": {api.KindGuestReboot, api.StopArgs{Guest: "vm1", Force: true, Timeout: 1}},
			"is already on":           {api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-a"}},
			"to itself":               {api.KindHostDrain, api.DrainArgs{Host: "kvm-a", To: "kvm-a"}},
			"timeout":                 {api.KindClusterShutdown, api.ShutdownArgs{Timeout: -1}},
		},
	} {
		duringScheduledBackup(t, isRunning, func(t *testing.T, s *rig.BackupSim) {
			for want, r := range refusals {
				for _, origin := range []string{"kvm-a", "kvm-b"} {
					assert.Contains(t, s.Submit(origin, r.kind, r.args).Error, want, r.kind)
					require.True(t, isBackingUp(s), "%s on %s", r.kind, origin)
				}
			}
			_, err := s.Confirm("kvm-b", api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}, "kvm-a:outdated")
			assert.Equal(t, api.KindPlanChanged, api.KindOf(err))
			assert.True(t, isBackingUp(s))
		})
	}
}

func TestMigrationToAnUnreachableHostSparesScheduledBackup(t *testing.T) {
	suite.Ordinary(t)
	duringScheduledBackup(t, true, func(t *testing.T, s *rig.BackupSim) {
		assert.Contains(t, s.Submit("kvm-b", api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-x"}).Error, "kvm-x")
		assert.True(t, isBackingUp(s))
	})
}

func TestRefusedVirshStartSparesScheduledBackup(t *testing.T) {
	suite.Ordinary(t)
	duringScheduledBackup(t, false, func(t *testing.T, s *rig.BackupSim) {
		registry := s.B.Node().Registry
		check := registry.RequireWatchdog
		registry.RequireWatchdog = func(context.Context) error { return errors.New("there is no watchdog") }
		require.ErrorContains(t, s.B.Virt.Start(ctx, "vm1"), "there is no watchdog")
		assert.True(t, isBackingUp(s))
		registry.RequireWatchdog = check
	})
}

func TestConfirmedCommandInterruptsScheduledBackup(t *testing.T) {
	suite.Ordinary(t)
	for name, r := range map[string]request{
		"start on a": {api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"}},
		"start on b": {api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-b"}},
		"reboot":     {api.KindGuestReboot, api.StopArgs{Guest: "vm1", Force: true}},
		"pause":      {api.KindGuestPause, api.PauseArgs{Guest: "vm1"}},
		"migrate":    {api.KindGuestMigrate, api.MigrateArgs{Guest: "vm1", To: "kvm-b"}},
		"drain":      {api.KindHostDrain, api.DrainArgs{Host: "kvm-a"}},
	} {
		t.Run(name, func(t *testing.T) {
			duringScheduledBackup(t, r.kind != api.KindGuestStart, func(t *testing.T, s *rig.BackupSim) {
				plan, err := s.Plan("kvm-b", r.kind, r.args)
				require.NoError(t, err)
				require.True(t, isBackingUp(s))

				c, err := s.Confirm("kvm-b", r.kind, r.args, plan.Digest)
				require.NoError(t, err)
				assert.Empty(t, c.Error)
			})
		})
	}
}

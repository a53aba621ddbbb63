package backup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// shownPlan is a plan of kvm-a, which a test can confirm later.
type shownPlan struct {
	api.CommandPlan
	s    *rig.BackupSim
	args any
}

// showPlan also requires that the digest does not change by itself.
func showPlan(s *rig.BackupSim, kind string, args any) shownPlan {
	s.T.Helper()
	plan, err := s.PlanAsStopped("kvm-a", kind, args)
	require.NoError(s.T, err)
	again, err := s.PlanAsStopped("kvm-a", kind, args)
	require.NoError(s.T, err)
	require.Equal(s.T, plan.Digest, again.Digest, kind)
	return shownPlan{plan, s, args}
}

func (p shownPlan) losses() (all []string) {
	for _, l := range p.Losses {
		all = append(all, l.Object+": "+l.What)
	}
	return all
}

func (p shownPlan) changes() (all []string) {
	for _, c := range p.Changes {
		all = append(all, strings.TrimSpace(fmt.Sprintf("%s: %s -> %s %s", c.Property, c.From, c.To, c.Detail)))
	}
	return all
}

// confirm returns the error of the command, or "".
func (p shownPlan) confirm() string {
	p.s.T.Helper()
	c, err := p.s.Confirm("kvm-a", p.Kind, p.args, p.Digest)
	if err != nil {
		return err.Error()
	}
	return c.Error
}

const planChanged = "has changed since it was confirmed"

func TestPlansOfARestoreAndItsUndo(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		first := takeBackup(s)
		tagGuest(s, "vm1", "web")
		latest := api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir}

		plan := showPlan(s, api.KindBackupRestore, latest)
		require.Len(t, plan.Losses, 1)
		assert.Contains(t, plan.losses()[0], "guest vm1: its changes since backup "+first.ID)
		assert.Contains(t, plan.changes(), "purpose: disk -> leftover")
		assert.NotContains(t, plan.changes(), "tags: web ->", "a restore keeps them")

		s.After(time.Hour)
		second := takeBackup(s)
		assert.Contains(t, plan.confirm(), planChanged)
		latest.Backup = first.ID
		require.Empty(t, showPlan(s, api.KindBackupRestore, latest).confirm())

		latest.Backup = second.ID
		again := showPlan(s, api.KindBackupRestore, latest)
		assert.Contains(t, again.losses(), "guest vm1: the means to undo the earlier restore of backup "+first.ID)

		undo := showPlan(s, api.KindBackupUndo, undoVM1)
		assert.Subset(t, undo.changes(), []string{"purpose: leftover -> disk", "purpose: disk -> leftover"})
		require.Empty(t, again.confirm())
		assert.Contains(t, undo.confirm(), planChanged)
		assert.Empty(t, showPlan(s, api.KindBackupUndo, undoVM1).confirm())

		for _, args := range []api.BackupRestoreArgs{{Guest: "vm1", Dir: s.Dir, Name: "copy"}, {Guest: "vm1", Dir: s.Dir, Disk: "vda"}} {
			beside := showPlan(s, api.KindBackupRestore, args)
			assert.Empty(t, beside.Losses)
			assert.Contains(t, fmt.Sprint(beside.changes()), "backup "+second.ID)
			assert.Empty(t, beside.confirm())
		}
	})
}

func TestRestoreIsPlannedWhileItsGuestRuns(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		takeBackup(s)
		for _, request := range []struct {
			kind string
			args any
		}{
			{api.KindBackupRestore, api.BackupRestoreArgs{Guest: "vm1", Dir: s.Dir}},
			{api.KindBackupUndo, undoVM1},
		} {
			s.Must(api.KindGuestStart, api.StartArgs{Guest: "vm1", On: "kvm-a"})
			plan := showPlan(s, request.kind, request.args)
			assert.Contains(t, plan.Notes, "guest vm1 must be stopped first with 'virtlvm guest stop vm1'")
			assert.Equal(t, "vm1", plan.StopFirst.Guest)
			assert.Contains(t, plan.changes(), "purpose: disk -> leftover")
			assert.Contains(t, plan.confirm(), "is running on kvm-a; shut it down")

			s.Must(api.KindGuestStop, api.StopArgs{Guest: "vm1", Force: true})
			require.Empty(t, plan.confirm(), "the plan is that of the stopped guest")
		}
	})
}

func TestPlansNameTheBackupsThatGo(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		var names []string
		add := func() {
			s.After(time.Hour)
			names = append(names, "backup "+takeBackup(s).ID)
		}
		lost := func(p shownPlan) (objects []string) {
			for _, l := range p.Losses {
				objects = append(objects, l.Object)
			}
			return objects
		}
		add()
		add()
		keepOne := api.BackupPruneArgs{Guest: "vm1", Dir: s.Dir, Keep: 1}
		prune := showPlan(s, api.KindBackupPrune, keepOne)
		assert.Equal(t, names[:1], lost(prune))

		add()
		assert.Contains(t, prune.confirm(), planChanged)
		all := s.Backups("vm1")
		require.Len(t, all, 3)

		deletion := showPlan(s, api.KindBackupDelete, api.BackupDeleteArgs{Guest: "vm1", Dir: s.Dir, Backup: all[1].ID})
		assert.Equal(t, names[1:2], lost(deletion))
		assert.Empty(t, deletion.confirm())
		assert.Empty(t, showPlan(s, api.KindBackupPrune, keepOne).confirm())
		assert.Len(t, s.Backups("vm1"), 1)
	})
}

func TestPlansOfAPolicy(t *testing.T) {
	suite.Ordinary(t)
	rig.WithBackupSim(t, func(t *testing.T, s *rig.BackupSim) {
		s.AddGuest(1)
		s.AddGuest(2)
		tagGuest(s, "vm2", "prod")
		set := func(a api.BackupPolicySetArgs) shownPlan {
			a.Name = "nightly"
			return showPlan(s, api.KindBackupPolicySet, a)
		}

		created := set(api.BackupPolicySetArgs{Dir: s.Dir, Tags: []string{"prod"}, Daily: new(7)})
		assert.Empty(t, created.Losses)
		assert.Subset(t, created.changes(), []string{
			"guests:  -> those with the tag prod at present vm2", "directory:  -> " + s.Dir, "retention:  -> daily 7",
		})
		require.Empty(t, created.confirm())

		assert.Empty(t, set(api.BackupPolicySetArgs{Daily: new(api.KeepUnlimited)}).Losses)
		assert.Empty(t, set(api.BackupPolicySetArgs{Daily: new(0)}).Losses, "it then keeps all")
		fewer := set(api.BackupPolicySetArgs{Daily: new(3)})
		assert.Len(t, fewer.Losses, 1)
		assert.Equal(t, []string{"retention: daily 7 -> daily 3"}, fewer.changes())

		run := showPlan(s, api.KindBackupPolicyRun, rig.RunNightly)
		assert.Equal(t, "guest vm2", run.Changes[0].Object)
		deletion := showPlan(s, api.KindBackupPolicyDelete, api.BackupPolicyDeleteArgs{Name: "nightly"})
		assert.Contains(t, deletion.changes(), "retention: daily 7 ->")

		require.Empty(t, set(api.BackupPolicySetArgs{Daily: new(30)}).confirm())
		for _, stale := range []shownPlan{fewer, run, deletion} {
			assert.Contains(t, stale.confirm(), planChanged, stale.Kind)
		}
	})
}

func TestPlansOfAnOffSiteCopy(t *testing.T) {
	suite.Ordinary(t)
	remote := t.TempDir()
	withNightly(t, api.BackupPolicySetArgs{CopyTo: &remote, Last: new(2)}, func(t *testing.T, s *rig.BackupSim) {
		upload := showPlan(s, api.KindBackupCopy, api.BackupCopyArgs{Guest: "vm1", Dir: s.Dir, Remote: remote})
		assert.Contains(t, upload.changes(), "older chains in "+remote+":  -> expire by the rules of policy nightly")
		assert.Empty(t, upload.confirm())

		accept := showPlan(s, api.KindBackupRemoteAccept, api.BackupRemoteAcceptArgs{Remote: remote, TakeOver: true})
		assert.Contains(t, fmt.Sprint(accept.changes()), "-> this cluster")
		assert.Empty(t, accept.confirm())

		exclude := showPlan(s, api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vda"}})
		assert.Equal(t, []string{"disks that backups leave out:  -> vda"}, exclude.changes())
	})
}

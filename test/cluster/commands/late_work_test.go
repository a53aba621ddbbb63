package commands

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// directCase is a command that does its work inside the daemon of kvm-a.
type directCase struct {
	kind    string
	args    any
	prepare func(*rig.Rig)
	// effect returns something that the command changes.
	effect func(*rig.Rig) any
	// noEvidence is set if nothing shows afterwards that the command has done all its work.
	noEvidence bool
}

var attachData = api.AttachArgs{Guest: "vm1", Volume: "vg_san/data", Target: "vdb", Config: true}

func registerVM1(r *rig.Rig) {
	r.RemoveDefinition(r.B)
	r.Edit(r.A, 50)
	r.PutFile(r.A, rig.VM1TPM, "first")
	r.Completes(api.KindGuestRegister, rig.VM1Args)
}

func addData(r *rig.Rig) { r.AddVolume("vg_san", "data", rig.Size) }

// prepared returns a new rig after prepare, which may be nil.
func prepared(t *testing.T, prepare func(*rig.Rig)) *rig.Rig {
	t.Helper()
	r := rig.New(t)
	if prepare != nil {
		prepare(r)
	}
	return r
}

// reboot restarts the host of a command, and lets something happen while it is down.
func reboot(w *rig.Work, meanwhile func()) {
	w.Host.PowerCut()
	w.Rig.Expire()
	meanwhile()
	w.Rig.BootA()
	w.Begun = true
	w.Command.Rebooted = true
}

func directCases(t *testing.T) map[string]directCase {
	t.Helper()
	registered := func(r *rig.Rig) any {
		return r.Exists(rig.VM1Record) && r.LookUp(rig.VM1Record).HasTag(model.TagRegistered)
	}
	restarts := func(r *rig.Rig) any { return r.Registration(r.B).HA != nil }
	definition := func(r *rig.Rig) any { return r.DefinitionOf(r.A, "vm1") }
	tags := func(r *rig.Rig) any { return r.AllTags("vg_san/vm1") }
	policies := func(r *rig.Rig) any {
		document, err := r.B.Node().Deps().Policies().Read(ctx)
		require.NoError(r.T, err)
		return fmt.Sprint(len(document.Policies), document.Guests[cluster.UUID(1)].Runs["nightly"].Requested)
	}
	setPolicy := rig.LostKinds(t.TempDir())["policy set"]

	return map[string]directCase{
		"register":   {kind: api.KindGuestRegister, args: rig.VM1Args, effect: registered},
		"unregister": {kind: api.KindGuestUnregister, args: rig.VM1Args, prepare: registerVM1, effect: registered},
		"resolve": {
			kind: api.KindGuestResolve, args: api.ResolveEditArgs{Guest: "vm1", Keep: api.KeepStored},
			prepare: func(r *rig.Rig) {
				registerVM1(r)
				r.Tag(rig.VM1Record, model.TagEdited+"kvm-x")
			},
			effect: func(r *rig.Rig) any { return r.Tags(rig.VM1Record) },
		},
		"reset-state": {
			kind: api.KindGuestResetState, args: api.ResetStateArgs{Guest: "vm1", TPM: true}, prepare: registerVM1, noEvidence: true,
			effect: func(r *rig.Rig) any { return cluster.HostFile(r.A, rig.VM1TPM) },
		},
		"ha enable": {kind: api.KindHAEnable, args: api.HAArgs{Guest: "vm1"}, prepare: registerVM1, effect: restarts},
		"ha disable": {
			kind: api.KindHADisable, args: rig.VM1Args, effect: restarts,
			prepare: func(r *rig.Rig) {
				registerVM1(r)
				r.Completes(api.KindHAEnable, api.HAArgs{Guest: "vm1"})
			},
		},
		"rename": {kind: api.KindGuestRename, args: rig.RenameVM1, effect: definition},
		"attach": {kind: api.KindGuestAttach, args: attachData, prepare: addData, effect: definition},
		"detach": {kind: api.KindGuestDetach, args: api.DetachArgs{Guest: "vm1", Disk: "vda", Config: true}, effect: definition},
		"template": {
			kind: api.KindVolumeTemplate, args: api.TemplateArgs{Volume: "vg_san/vm1", Format: "raw"}, effect: tags,
		},
		"assign": {
			kind: api.KindVolumeAssign, args: api.AssignArgs{Volume: "vg_san/vm1", Independent: true}, effect: tags, noEvidence: true,
		},
		"policy set": {kind: setPolicy.Kind, args: setPolicy.Args, effect: policies},
		"policy delete": {
			kind: api.KindBackupPolicyDelete, args: rig.DeleteNightly, effect: policies,
			prepare: func(r *rig.Rig) { r.Completes(setPolicy.Kind, setPolicy.Args) },
		},
		"policy run": {
			kind: api.KindBackupPolicyRun, args: rig.RunNightly, effect: policies,
			prepare: func(r *rig.Rig) { r.Completes(setPolicy.Kind, setPolicy.Args) },
		},
		"exclude": {kind: api.KindBackupExclude, args: api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vda"}}, effect: tags},
		"exclude, only the tag": {
			kind: api.KindBackupExclude, args: api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vda"}}, effect: tags,
			prepare: func(r *rig.Rig) {
				r.Completes(api.KindBackupExclude, api.BackupExcludeArgs{Guest: "vm1", Disks: []string{"vda"}})
				r.ChangeLV("--deltag", model.TagExcluded+cluster.UUID(1), "vg_san/vm1")
			},
		},
		"host remove": {
			kind: api.KindHostRemove, args: api.HostRemoveArgs{Host: "kvm-x"}, prepare: (*rig.Rig).AddDeadHost, noEvidence: true,
			effect: func(r *rig.Rig) any {
				_, forgotten := r.Forgotten.Load("kvm-b kvm-x")
				return forgotten
			},
		},
	}
}

// A command may have been reported as failed when it is cancelled, or when its host returns.
func TestDirectCommandsDoNoLateWork(t *testing.T) {
	suite.Ordinary(t)
	interruptions := map[string]func(*rig.Work){
		"rebooted":  func(w *rig.Work) { reboot(w, func() {}) },
		"cancelled": func(w *rig.Work) { w.Cancel("too late") },
	}
	for name, tt := range directCases(t) {
		for how, interrupt := range interruptions {
			t.Run(name+", "+how, func(t *testing.T) {
				r := prepared(t, tt.prepare)
				before := tt.effect(r)
				w := r.MustAsk(r.A, tt.kind, tt.args)
				interrupt(w)
				w.EndsAs(command.NotDone)
				assert.Equal(t, before, tt.effect(r))
				r.Released(r.A)

				r.Completes(tt.kind, tt.args)
				assert.NotEqual(t, before, tt.effect(r), "a repetition does the work")
			})
		}
	}
}

// The host fails between the work and the journal's record of the result.
func TestDirectCommandsReportEarlierWork(t *testing.T) {
	suite.Ordinary(t)
	for name, tt := range directCases(t) {
		if tt.noEvidence {
			continue
		}
		t.Run(name, func(t *testing.T) {
			r := prepared(t, tt.prepare)
			w := r.MustAsk(r.A, tt.kind, tt.args)
			w.EndsAs(command.Done)
			after := tt.effect(r)

			reboot(w, func() {})
			w.Command.Cancelled = "this host was restarted, and kvm-b is dead"
			w.EndsAs(command.Done)
			assert.NotEmpty(t, w.Result)
			assert.Equal(t, after, tt.effect(r))
			r.Released(r.A)
		})
	}
}

func TestReturningHostKeepsNewTPMState(t *testing.T) {
	suite.Ordinary(t)
	r := prepared(t, registerVM1)
	reset := api.ResetStateArgs{Guest: "vm1", TPM: true}
	w := r.MustAsk(r.A, api.KindGuestResetState, reset)
	r.Sync()
	reboot(w, func() {
		r.SucceedsOn(r.B, api.KindGuestResetState, reset)
		r.StartOn(r.B)
		r.PutFile(r.B, rig.VM1TPM, "new keys")
		require.NoError(t, r.B.Virt.Shutdown(ctx, "vm1"))
		r.Sync()
	})

	verdict := w.End()
	r.Sync()
	assert.Equal(t, "new keys", cluster.HostFile(r.B, rig.VM1TPM))
	assert.Equal(t, command.NotDone, verdict.Outcome, verdict.Reason)
}

// The failed command must not undo its repetition on another host.
func TestReturningHostKeepsAnAttachedDisk(t *testing.T) {
	suite.Ordinary(t)
	for _, cancelled := range []string{"", "this host was restarted, and kvm-b is dead"} {
		t.Run(fmt.Sprint("cancelled=", cancelled != ""), func(t *testing.T) {
			r := prepared(t, registerVM1)
			addData(r)
			r.StartVM1()
			both := attachData
			both.Live = true
			w := r.MustAsk(r.A, api.KindGuestAttach, both)
			r.Sync()
			reboot(w, func() {
				r.RunOnce(r.B)
				cluster.AwaitSettled(t, r.B)
				r.SucceedsOn(r.B, api.KindGuestAttach, attachData)
			})

			w.Command.Cancelled = cancelled
			w.End()
			r.Sync()
			assert.Contains(t, r.Registration(r.B).Definition.XML, "vg_san/data")
			assert.Contains(t, r.DefinitionOf(r.A, "vm1"), "vg_san/data")
		})
	}
}

// The guest has stopped with its host, which is not the release of the disk that the command was waiting for.
func TestReturningHostDetachesNoDisk(t *testing.T) {
	suite.Ordinary(t)
	for _, config := range []bool{false, true} {
		t.Run(fmt.Sprint("config=", config), func(t *testing.T) {
			r := prepared(t, (*rig.Rig).StartVM1)
			w := r.MustAsk(r.A, api.KindGuestDetach, api.DetachArgs{Guest: "vm1", Disk: "vda", Live: true, Config: config})
			reboot(w, func() {})
			w.EndsAs(command.NotDone)
			assert.Contains(t, r.Disks(), "vda")
			assert.NotContains(t, r.AllTags("vg_san/vm1"), model.TagDetached+cluster.UUID(1))
		})
	}
}

func TestReturningHostBeginsNoSelftest(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	w := r.MustAsk(r.A, api.KindClusterSelftest, api.SelftestArgs{})
	w.Command.Rebooted = true
	assert.Contains(t, w.EndsAs(command.NotDone), "it was interrupted by a restart")
}

// A host that has just booted may not have the lockspaces yet. It then finds no record, which proves nothing.
func TestReturningHostWithoutLockspacesReportsNoSuccess(t *testing.T) {
	suite.Ordinary(t)
	cases := directCases(t)
	for _, name := range []string{"unregister", "policy delete"} {
		t.Run(name, func(t *testing.T) {
			r := prepared(t, cases[name].prepare)
			w := r.MustAsk(r.A, cases[name].kind, cases[name].args)
			r.A.PowerCut()
			r.Expire()
			r.A.PowerOn()
			require.NoError(t, r.A.LVM.LockStop("vg_san"))
			r.A.StartDaemon()

			w.Command.Rebooted = true
			verdict := w.Tries(1)
			assert.NotEqual(t, command.Done, verdict.Outcome, verdict.Reason)
		})
	}
}

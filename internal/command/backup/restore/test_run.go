package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

func (k tester) definitionFile(p testPlan) string { return filepath.Join(k.Dirs.State, p.Name+".xml") }

func (k tester) Start(ctx context.Context, c command.Command, p testPlan) error {
	if s, _ := deps.JobStatus(ctx, k.Jobs, c.Key); s.Where == command.Running || s.Where == command.Ended {
		return nil
	}
	b, err := restorer(k).repo(p.plan).Checker(backupdir.Headers).Open(ctx, p.Backup)
	for i := 0; i < len(p.Disks) && err == nil; i++ {
		p.Disks[i].To, err = k.createOverlay(ctx, activation.Work{Key: c.Key, Guest: p.UUID}, deps.VGOf(p.Disks[i].To), b.Chain(p.Disks[i].Target))
	}
	if err != nil {
		return err
	}
	g, err := restorer(k).readGuest(ctx, p.plan)
	for path, item := range g.state {
		if err == nil {
			err = gueststate.Replace(k.Resolver.Root+path, item, c.Key)
		}
	}
	if err == nil {
		g.xml, err = k.Updater().Finish(ctx, g.xml)
	}
	if err != nil {
		return err
	}
	if err := os.WriteFile(k.definitionFile(p), g.xml, 0o600); err != nil {
		return err
	}
	boot := step.BootBackup{Dir: p.Dir, ID: p.Backup, Definition: k.definitionFile(p), Timeout: p.Timeout}
	boot.Turn, boot.Memory, boot.Root = filepath.Join(k.Dirs.State, "backup-test.lock"), p.Memory, k.Resolver.Root
	return deps.StartJob(ctx, k.Jobs, c.Key, "test backup "+p.Backup, job.Steps("booting", boot.Step()))
}

func (k tester) createOverlay(ctx context.Context, w activation.Work, vg string, c backupdir.Chain) (string, error) {
	if len(c.Images) == 0 {
		return "", deps.InUse("the backup changed after the command was submitted; repeat the command")
	}
	image := c.Spec()
	image.Backing, image.BackingFormat = c.Images[0].File.Path, deps.FormatQcow2
	v, err := k.Scratch().CreateScratch(ctx, w, vg, c.Target, deps.ScratchImage{ImageSpec: image})
	if err == nil {
		err = k.Images.Create(ctx, deps.Device(v.Name()), image)
	}
	if err == nil {
		err = restorer(k).reader().CopyKeys(ctx, c, k.Resolver.Root+deps.Device(v.Name()), deps.FormatQcow2)
	}
	return v.Name(), err
}

func (k tester) Status(ctx context.Context, c command.Command, _ testPlan) (command.Status, error) {
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	return s, nil
}

func (k tester) Finish(ctx context.Context, c command.Command, p testPlan, s command.Status) (command.Verdict, error) {
	var seen step.BootResult
	failure, err := backups.JobResult(ctx, k.Deps, c, s, &seen)
	if err == nil {
		err = k.cleanUp(ctx, c, p)
	}
	subject, screen := fmt.Sprintf("backup %s of guest %s", p.Backup, p.Original.Guest), "its screen is in "+seen.Screenshot
	if seen.Screenshot == "" {
		screen = "there is no screenshot: " + seen.NoScreenshot
	}
	v := deps.Done("%s has booted, and its guest agent has connected; %s", subject, screen)
	switch {
	case err != nil || failure != "":
		return deps.NotDone("cannot test %s: %s", subject, failure), err
	case seen.Agent:
	case seen.Stopped:
		v = deps.NotDone("%s did not boot: the guest stopped or paused; %s", subject, screen)
	case p.Agent:
		v = deps.NotDone("%s did not boot: its guest agent has not connected within %s; %s", subject, p.Timeout, screen)
	default:
		v = deps.Done("%s has run for %s, but its boot is unconfirmed without a guest agent; %s", subject, p.Timeout, screen)
	}
	k.record(ctx, c, p, v, seen.Agent)
	return deps.WithResult(v, api.BackupTestResult{Guest: p.Original.Guest, Backup: p.Backup, Confirmed: seen.Agent, Screenshot: seen.Screenshot})
}

// record stores a result with its backup. The guest's status shows that of its latest tested backup.
func (k tester) record(ctx context.Context, c command.Command, p testPlan, v command.Verdict, confirmed bool) {
	r, result, failure := restorer(k).repo(p.plan), api.BootTest{Time: k.Now().UTC(), Result: api.TestUnconfirmed}, ""
	if v.Outcome != command.Done {
		result.Result, failure = api.TestFailed, v.Reason
	} else if confirmed {
		result.Result = api.TestBooted
	}
	if err := r.SetTest(ctx, p.Backup, result); err != nil {
		api.Warn(ctx, api.WarnOther, "", "'virtlvm backup list' does not show the result: %v", err)
	}
	ids, unread := r.IDs(ctx)
	tolerate.Warn(ctx, "list the backups", unread)
	later := slices.DeleteFunc(ids, func(id string) bool { return id <= p.Backup })
	if !slices.ContainsFunc(later, func(id string) bool { return r.Test(ctx, id) != nil }) {
		t := policy.Test{
			BootTest: result, Guest: p.Original.Guest, UUID: p.Original.UUID, Host: k.Host, Dir: filepath.Dir(p.Dir), Failure: failure, Later: later,
		}
		backups.UpdateStatus(ctx, k.Deps, c, func(d policy.Document) { d.SetTest(t) })
	}
}

// cleanUp removes all that the transient guest has used, once libvirt has destroyed it.
func (k tester) cleanUp(ctx context.Context, c command.Command, p testPlan) error {
	if now, err := k.Guests.Observe(); err != nil || now.Liveness(p.UUID, p.Name) != running.Gone || len(k.Engine.HoldsBy(p.UUID)) > 0 {
		_, failure := k.Virsh.Run(ctx, run.Cmd{Name: "virsh", Args: []string{"-c", "qemu:///system", "destroy", "--domain", p.UUID}})
		tolerate.Log(ctx, "destroy a test guest", failure) // it survives a crash of libvirt
		return deps.Undetermined("the test guest %s has not stopped yet", p.Name)
	}
	err := errors.Join(os.RemoveAll(k.definitionFile(p)), k.Local().Runs.Forget(p.UUID))
	for _, path := range p.State {
		if strings.Contains(path, p.Name) || strings.Contains(path, p.UUID) {
			err = errors.Join(err, gueststate.Purge(k.Resolver.Root+path))
		}
	}
	if err != nil {
		api.Warn(ctx, api.WarnLeftover, k.Host, "files of the test guest remain: %v", err)
	}
	if err := k.Scratch().RemoveScratch(ctx, activation.Work{Key: c.Key, Guest: p.UUID}); err != nil {
		return err
	}
	_, err = deps.ReleaseHolds(ctx, k.Engine, c.Key)
	return err
}

func (tester) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s became unavailable before it reported the result of the test; repeat the command", c.Executor), nil
}

// Result implements deps.Command. Finish has attached the result.
func (tester) Result(context.Context, command.Command, testPlan) any { return nil }

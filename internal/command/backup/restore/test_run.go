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
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

func (k tester) definitionFile(p testPlan) string { return filepath.Join(k.Dirs.State, p.Name+".xml") }

func (k tester) start(ctx context.Context, r *testRun) error {
	p := r.Plan
	status, _ := kind.JobStatus(ctx, k.Jobs, r.Key)
	if status.State == command.Running || status.State == command.Ended {
		return nil
	}
	b, err := restorer(k).repo(p.plan).Checker(p.checkLevel()).Open(ctx, p.Backup)
	if err != nil {
		return err
	}
	w := activation.Owner{Key: r.Key, Guest: p.UUID}
	var unfilled []step.BackupOverlay
	download := step.RestoreBackup{Dir: p.Dir, ID: p.Backup, Origin: p.Origin}
	for i, d := range p.Disks {
		v, err := k.createScratch(ctx, w, p, d, b.Chain(d.Target))
		if err != nil {
			return err
		}
		p.Disks[i].To = v.Name()
		download.Add(d.Target, d.Format, v)
		if d.Base != "" {
			unfilled = append(unfilled, step.NewBackupOverlay(d.Target, d.Base, v))
		}
	}
	if err := k.writeGuest(ctx, r.Key, p); err != nil {
		return err
	}

	boot := step.BootBackup{
		Dir:        p.Dir,
		ID:         p.Backup,
		Overlays:   unfilled,
		Definition: k.definitionFile(p),
		Timeout:    p.Timeout,
		Agent:      p.Agent,
		Turn:       model.FileBackupTestLock.Path(k.Dirs.State),
		Memory:     p.Memory,
		Root:       k.Resolver.Root,
	}
	if p.Origin != nil {
		boot.Download = &download
		boot.Screenshot = filepath.Join(model.DirScreenshots.Path(k.Dirs.State), p.Name)
	}
	return jobrun.Start(ctx, k.Jobs, r.Key, "test backup "+p.Backup, job.Steps("booting", boot.Step()))
}

// checkLevel returns how far the files of the backup can be checked. An outline has no sums yet.
func (p testPlan) checkLevel() backupdir.Level {
	if p.Origin != nil {
		return backupdir.Structure
	}
	return backupdir.Headers
}

// writeGuest writes the NVRAM and TPM state and the definition of the transient guest.
func (k tester) writeGuest(ctx context.Context, key string, p testPlan) error {
	g, err := restorer(k).readGuest(ctx, p.plan)
	if err != nil {
		return err
	}
	for path, item := range g.state {
		if err := gueststate.Replace(k.Resolver.Root+path, item, key); err != nil {
			return err
		}
	}
	xml, err := k.Editor().Finish(ctx, g.xml)
	if err != nil {
		return err
	}
	return os.WriteFile(k.definitionFile(p), xml, 0o600)
}

func (k tester) createScratch(ctx context.Context, w activation.Owner, p testPlan, d disk, c backupdir.Chain) (model.Volume, error) {
	if len(c.Images) == 0 {
		return model.Volume{}, refuse.InUse("the backup changed after the command was submitted; repeat the command")
	}
	image, err := k.scratchImage(ctx, p, c, d.Base)
	if err != nil {
		return model.Volume{}, err
	}
	v, err := k.Scratch().CreateScratch(ctx, w, managedlv.VGOf(d.To), c.Target, image)
	if err != nil {
		return model.Volume{}, err
	}
	device := managedlv.Device(v.Name())
	if err := k.Images.Create(ctx, device, image.ImageSpec); err != nil {
		return model.Volume{}, err
	}
	return v, restorer(k).reader().CopyKeys(ctx, c, k.Resolver.Root+device, storage.Qcow2)
}

func (k tester) finish(ctx context.Context, r *testRun) error {
	p := r.Plan
	var seen step.BootResult
	failure, err := backups.JobResult(ctx, k.Deps, r.Command, r.Status, &seen)
	if err != nil {
		return err
	}
	if err := k.cleanUp(ctx, r); err != nil {
		return err
	}
	if p.Origin != nil {
		backupstore.RemoveOutline(ctx, p.Dir)
	}
	if failure != nil {
		k.reportDamage(ctx, r)
		return kind.Failed("cannot test %s: %v", p.subject(), failure)
	}

	outcome := p.outcomeOf(seen, k.Host)
	k.record(ctx, r.Command, p, outcome, seen.Agent)
	r.SetResult(api.BackupTestResult{Guest: p.Original.Guest, Backup: p.Backup, Confirmed: seen.Agent, Screenshot: seen.Screenshot})
	return outcome
}

// reportDamage records the damage, if any, that has failed the job.
func (k tester) reportDamage(ctx context.Context, r *testRun) {
	if r.Plan.Origin != nil {
		backups.ReportOrigin(ctx, k.Deps, r.Key, *r.Plan.Origin)
		return
	}
	backups.Review(ctx, k.Deps, r.Plan.Dir)
}

func (p testPlan) subject() string {
	if p.Origin != nil {
		return fmt.Sprintf("backup %s of guest %s from %s", p.Backup, p.Original.Guest, p.Origin.Remote.Path)
	}
	return fmt.Sprintf("backup %s of guest %s", p.Backup, p.Original.Guest)
}

// outcomeOf returns kind.Done or kind.Failed for a guest that has run.
func (p testPlan) outcomeOf(seen step.BootResult, host string) error {
	screen := api.Textf("its screen is in %s", seen.Screenshot)
	if p.Origin != nil {
		screen = api.Textf("its screen is in %s on %s", seen.Screenshot, host)
	}
	if seen.Screenshot == "" {
		screen = api.Textf("there is no screenshot: %s", seen.NoScreenshot)
	}
	return kind.WithNotes(p.judgeBoot(seen), screen)
}

func (p testPlan) judgeBoot(seen step.BootResult) error {
	switch {
	case seen.Agent:
		return kind.Done("%s has booted, and its guest agent has connected", p.subject())
	case seen.Stopped:
		return kind.Failed("%s did not boot: the guest stopped or paused", p.subject())
	case p.Agent:
		return kind.Failed("%s did not boot: its guest agent has not connected within %s", p.subject(), p.Timeout)
	}
	return kind.Done("%s has run for %s, but its boot is unconfirmed without a guest agent", p.subject(), p.Timeout)
}

// record stores a result with its backup. The guest's status shows that of its latest tested backup.
func (k tester) record(ctx context.Context, c command.Command, p testPlan, outcome error, confirmed bool) {
	result := api.BootTest{Time: k.Now().UTC(), Result: api.TestUnconfirmed}
	var failure string
	if kind.OutcomeOf(outcome) != command.Done {
		result.Result = api.TestFailed
		failure = outcome.Error()
	} else if confirmed {
		result.Result = api.TestBooted
	}

	if p.Origin != nil {
		subject := policy.Subject{Guest: p.Original.Guest, UUID: p.Original.UUID, Host: k.Host}
		remote := p.Origin.Remote.Path
		backups.UpdateStatus(ctx, k.Deps, c, func(d policy.Document) { d.SetCopyTest(subject, remote, p.Backup, result, failure) })
		return
	}

	r := restorer(k).repo(p.plan)
	if err := r.SetTest(ctx, p.Backup, result); err != nil {
		api.Warn(ctx, api.WarnOther, "", "%s does not show the result: %v", api.Advise("virtlvm backup list"), err)
	}
	ids, unread := r.IDs(ctx)
	tolerate.Warn(ctx, "list the backups", unread)
	later := slices.DeleteFunc(ids, func(id string) bool { return id <= p.Backup })
	if !slices.ContainsFunc(later, func(id string) bool { return r.Test(ctx, id) != nil }) {
		t := policy.Test{
			BootTest: result, Guest: p.Original.Guest, UUID: p.Original.UUID, Host: k.Host, Dir: filepath.Dir(p.Dir),
			Failure: failure, Later: later,
		}
		backups.UpdateStatus(ctx, k.Deps, c, func(d policy.Document) { d.SetTest(t) })
	}
}

// cleanUp removes all that the transient guest has used, once libvirt has destroyed it.
func (k tester) cleanUp(ctx context.Context, r *testRun) error {
	p := r.Plan
	now, err := k.Guests.Observe()
	hasExited := err == nil && now.Liveness(p.UUID, p.Name) == running.Gone
	if !hasExited || len(k.Engine.HoldsBy(p.UUID)) > 0 {
		_, failure := k.Virsh.Run(ctx, run.Cmd{Name: "virsh", Args: []string{"-c", "qemu:///system", "destroy", "--domain", p.UUID}})
		tolerate.Log(ctx, "destroy a test guest", failure) // it survives a crash of libvirt
		return refuse.Undetermined("the test guest %s has not stopped yet", p.Name)
	}

	err = errors.Join(os.RemoveAll(k.definitionFile(p)), k.Local().Runs.Forget(p.UUID))
	for _, path := range p.State {
		if strings.Contains(path, p.Name) || strings.Contains(path, p.UUID) {
			err = errors.Join(err, gueststate.Purge(k.Resolver.Root+path))
		}
	}
	if err != nil {
		api.Warn(ctx, api.WarnLeftover, k.Host, "files of the test guest remain: %v", err)
	}
	if err := k.Scratch().RemoveScratch(ctx, activation.Owner{Key: r.Key, Guest: p.UUID}); err != nil {
		return err
	}
	return r.Release(ctx) // they must not last while the result is written to a file server
}

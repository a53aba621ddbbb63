package autobackup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	backupcreate "virtlvm/internal/command/backup/create"
	"virtlvm/internal/engine/health"
)

// submitter runs commands on this host for root, who has set the policy.
type submitter struct {
	commands      command.Submitter
	health        *health.Board
	host, purpose string
	// anywhere leaves the choice of the host to the command.
	anywhere bool
}

var errInterrupted = errors.New("the command has given way to a guest")

// run waits for the command with an idempotency key, which it submits if necessary. Its warnings become events.
func (s submitter) run(ctx context.Context, key, kind string, args any) (command.Child, error) {
	ctx = api.WithWarnings(ctx, func(w api.Warning) { s.health.Event(api.EventGuest, "", s.purpose+": warning: "+w.Message) })
	children := command.Children{Commands: s.commands, Cause: "operator uid 0, " + s.purpose}
	request := command.NewRequest(kind, s.host, args)
	if s.anywhere {
		request.Executor = ""
	}
	c, err := children.Ensure(ctx, key, request)
	for err == nil && c.Status == command.ChildRunning {
		c, err = children.Await(ctx, c, time.Hour)
	}
	switch {
	case err != nil:
		return c, fmt.Errorf("%s on %s: %w", kind, s.host, err)
	case c.Status != command.ChildDone && strings.HasPrefix(c.Cancelled, backupcreate.Interruption): // the stored cause
		return c, errInterrupted
	case c.Status != command.ChildDone:
		return c, fmt.Errorf("command %d on %s: %s", c.ID, s.host, c.Result())
	}
	return c, nil
}

// keyOf identifies a command of one attempt.
func keyOf(r policy.Run, kind string) string {
	var remote string
	if r.Remote() {
		remote = fmt.Sprint(r.Policy.CopyTo, r.Policy.CopySince.UnixNano(), r.Latest.UnixNano())
	}
	if r.Kind == api.KindBackupCopy && r.Damage.Open() != "" {
		remote += fmt.Sprint(" ", r.Damage.Found.UnixNano())
	}
	return fmt.Sprintf("policy %.16x", spread(r.Policy.Name, r.Policy.Dir+remote, r.UUID, r.Covered.UnixNano(), r.Failures, kind))
}

// submit runs a command of an attempt. step tells it from the others.
func (s *Scheduler) submit(ctx context.Context, r policy.Run, step, kind string, args any) (command.Child, error) {
	by := submitter{s.Commands, s.Health, s.Host, "backup policy " + r.Policy.Name, kind == api.KindBackupTest}
	return by.run(ctx, keyOf(r, step), kind, args)
}

// execute runs the commands of an attempt.
func (s *Scheduler) execute(ctx context.Context, r policy.Run) (policy.Result, error) {
	p := r.Policy
	var err error
	switch r.Kind {
	case api.KindBackupCreate:
		return s.backUp(ctx, r)
	case api.KindBackupCopy:
		return s.upload(ctx, r)
	case api.KindBackupVerify:
		_, err = s.submit(ctx, r, r.Kind, r.Kind, api.BackupVerifyArgs{Guest: r.Guest, Dir: p.Dir, Bandwidth: p.Bandwidth})
	case api.KindBackupTest:
		_, err = s.submit(ctx, r, r.Kind, r.Kind, api.BackupTestArgs{Guest: r.Guest, Dir: p.Dir})
	case policy.KindVerifyCopy:
		args := api.BackupVerifyArgs{
			Guest: r.UUID, Backup: r.Copied, Bandwidth: cmp.Or(p.CopyBandwidth, p.Bandwidth), FromRemote: api.FromRemote{Remote: p.CopyTo},
		}
		_, err = s.submit(ctx, r, r.Kind, api.KindBackupVerify, args)
	case policy.KindTestCopy:
		args := api.BackupTestArgs{
			Guest: r.Guest, Backup: r.Copied, Bandwidth: cmp.Or(p.CopyBandwidth, p.Bandwidth), FromRemote: api.FromRemote{Remote: p.CopyTo},
		}
		_, err = s.submit(ctx, r, r.Kind, api.KindBackupTest, args)
	}
	return policy.Result{At: s.Now().UTC()}, err
}

// backUp also prunes before it tries again, because the backup may have failed for lack of space.
func (s *Scheduler) backUp(ctx context.Context, r policy.Run) (result policy.Result, _ error) {
	if r.Failures > 0 && r.Error != "" {
		tolerate.Log(ctx, "prune", s.prune(ctx, r, "earlier "+api.KindBackupPrune)) // the prune after the backup reports what remains wrong
	}
	c, flaw, err := s.create(ctx, r)
	if err != nil {
		return result, err
	}
	var b api.Backup
	if json.Unmarshal(c.Answer, &b) != nil || b.Created.IsZero() {
		return result, fmt.Errorf("command %d on %s has not reported its backup", c.ID, s.Host)
	}
	result.Flaw = flaw
	result.Backup = policy.Latest{ID: b.ID, Host: b.Host}
	result.Exact = !slices.ContainsFunc(b.Disks, func(d api.BackupDisk) bool { return d.Parent != "" && !d.Compared })
	result.Omitted = slices.DeleteFunc(b.Omitted, func(d api.OmittedDisk) bool { return d.Reason == api.OmittedExcluded })
	if result.At, result.Excluded = b.Created, b.Excluded; b.Problem != "" {
		result.Flaw = fmt.Sprintf("backup %s is of no use: %s; except the guest from the policy", b.ID, b.Problem)
	}
	if err := s.prune(ctx, r, api.KindBackupPrune); err != nil {
		result.Flaw = err.Error()
	}
	return result, nil
}

func (s *Scheduler) prune(ctx context.Context, r policy.Run, step string) error {
	p := r.Policy
	if p.Retention == (api.Retention{}) {
		return nil
	}
	if _, err := s.Clock.Read(ctx); err != nil { // a backup with a wrong date would take the place of a real one
		return err
	}
	own := api.BackupPruneArgs{Guest: r.Guest, Dir: p.Dir, Retention: p.Retention, TimeZone: p.TimeZone, Policy: p.Name, Since: p.Created, Bandwidth: p.Bandwidth}
	_, err := s.submit(ctx, r, step, api.KindBackupPrune, own)
	return err
}

// upload prunes afterwards, because backups have stayed for it.
func (s *Scheduler) upload(ctx context.Context, r policy.Run) (policy.Result, error) {
	p := r.Policy
	c, err := s.submit(ctx, r, r.Kind, r.Kind, api.BackupCopyArgs{
		Guest: r.Guest, Dir: p.Dir, Remote: p.CopyTo, Bandwidth: cmp.Or(p.CopyBandwidth, p.Bandwidth), NewChain: r.Damage.Unmarked,
	})
	var copied api.BackupCopyResult
	if err == nil && json.Unmarshal(c.Answer, &copied) != nil {
		err = fmt.Errorf("command %d on %s has not reported its upload", c.ID, s.Host)
	}
	if err == nil {
		tolerate.Log(ctx, "prune", s.prune(ctx, r, api.KindBackupPrune)) // the prune after the next backup reports what remains wrong
	}
	return policy.Result{At: s.Now().UTC(), Copied: copied.Latest}, err
}

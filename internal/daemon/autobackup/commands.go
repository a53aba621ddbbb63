package autobackup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/backup"
	"virtlvm/internal/engine/health"
)

// submitter runs commands on this host for root, who has set the policy or started the restore.
type submitter struct {
	commands      command.Submitter
	health        *health.Board
	host, purpose string
}

var errInterrupted = errors.New("the command has given way to a guest")

// run waits for the command with an idempotency key, which it submits if necessary. Its warnings become events.
func (s submitter) run(ctx context.Context, key, kind string, args any) (command.Child, error) {
	ctx = api.WithWarnings(ctx, func(w api.Warning) { s.health.Event(api.EventGuest, "", s.purpose+": warning: "+w.Message) })
	children := command.Children{Commands: s.commands, Cause: "operator uid 0, " + s.purpose}
	c, err := children.Ensure(ctx, key, command.NewRequest(kind, s.host, args))
	for err == nil && c.Status == command.ChildRunning {
		c, err = children.Await(ctx, c, time.Hour)
	}
	switch {
	case err != nil:
		return c, fmt.Errorf("%s on %s: %w", kind, s.host, err)
	case c.Status != command.ChildDone && strings.HasPrefix(c.Cancelled, backup.Interruption):
		return c, errInterrupted
	case c.Status != command.ChildDone:
		return c, fmt.Errorf("command %d on %s: %s", c.ID, s.host, c.Result())
	}
	return c, nil
}

// keyOf identifies a command of one attempt.
func keyOf(r policy.Run, kind string) string {
	return fmt.Sprintf("policy %.16x", spread(r.Policy.Name, r.Policy.Dir, r.UUID, r.Covered.UnixNano(), r.Failures, kind))
}

// execute runs the commands of an attempt.
func (s *Scheduler) execute(ctx context.Context, r policy.Run) (result policy.Result, _ error) {
	p := r.Policy
	run := func(kind string, args any) (command.Child, error) {
		return submitter{s.Commands, s.Health, s.Host, "backup policy " + p.Name}.run(ctx, keyOf(r, kind), kind, args)
	}
	if args, isCheck := map[string]any{
		api.KindBackupVerify: api.BackupVerifyArgs{Guest: r.Guest, Dir: p.Dir, Bandwidth: p.Bandwidth},
		api.KindBackupTest:   api.BackupTestArgs{Guest: r.Guest, Dir: p.Dir},
	}[r.Kind]; isCheck {
		_, err := run(r.Kind, args)
		return policy.Result{At: s.Now().UTC()}, err
	}
	scheduled := &api.ScheduledBackup{Policy: p.Name, Due: r.Due, UUID: r.UUID, Mount: p.Mount}
	c, err := run(api.KindBackupCreate, api.BackupCreateArgs{Guest: r.Guest, Dir: p.Dir, Bandwidth: p.Bandwidth, Scheduled: scheduled})
	if err != nil {
		return result, err
	}
	var b api.Backup
	if json.Unmarshal(c.Answer, &b) != nil || b.Created.IsZero() {
		return result, fmt.Errorf("command %d on %s has not reported its backup", c.ID, s.Host)
	}
	if result.At, result.Excluded = b.Created, b.Excluded; b.Problem != "" {
		result.Flaw = fmt.Sprintf("backup %s is of no use: %s; except the guest from the policy", b.ID, b.Problem)
	}
	if p.Retention != (api.Retention{}) {
		own := api.BackupPruneArgs{Guest: r.Guest, Dir: p.Dir, Retention: p.Retention, TimeZone: p.TimeZone, Policy: p.Name, Since: p.Created, Bandwidth: p.Bandwidth}
		if _, err := run(api.KindBackupPrune, own); err != nil {
			result.Flaw = err.Error()
		}
	}
	return result, nil
}

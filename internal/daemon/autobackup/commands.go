package autobackup

import (
	"context"
	"encoding/json"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/policy"
)

// Commands is the part of command.Manager that this package uses.
type Commands interface {
	Submitted(ctx context.Context, key string) (api.Command, bool, error)
	Request(ctx context.Context, req api.CommandRequest, by string) (api.Command, error)
	AwaitEnd(ctx context.Context, id int64)
	View(ctx context.Context, id int64, fresh bool) (api.Command, error)
}

// submitter runs commands on this host for root, who has set the policy or started the restore.
type submitter struct {
	Commands
	host, purpose string
}

// run waits for the command with an idempotency key, which it submits if necessary.
func (s submitter) run(ctx context.Context, key, kind string, args any) (api.Command, error) {
	c, found, err := s.Submitted(ctx, key)
	if err == nil && !found {
		doc, _ := json.Marshal(args) // plain data
		c, err = s.Request(ctx, api.CommandRequest{Kind: kind, Args: doc, Executor: s.host, IdempotencyKey: key}, "operator uid 0, "+s.purpose)
	}
	if err == nil {
		s.AwaitEnd(ctx, c.ID)
		c, err = s.View(ctx, c.ID, false)
	}
	switch {
	case err != nil:
		return c, fmt.Errorf("%s on %s: %w", kind, s.host, err)
	case !model.CommandState(c.State).Final():
		return c, fmt.Errorf("command %d on %s has not finished", c.ID, s.host)
	case c.Error != "":
		return c, fmt.Errorf("command %d on %s: %s", c.ID, s.host, c.Error)
	}
	return c, nil
}

// keyOf identifies a command of one attempt.
func keyOf(r policy.Run, kind string) string {
	return fmt.Sprintf("policy %.16x", spread(r.Policy.Name, r.Policy.Dir, r.UUID, r.Covered.UnixNano(), r.Failures, kind))
}

// execute runs the commands of an attempt.
func (s *Scheduler) execute(ctx context.Context, r policy.Run, keep api.Retention) (result policy.Result, _ error) {
	p := r.Policy
	run := func(kind string, args any) (api.Command, error) {
		return submitter{s.Commands, s.Host, "backup policy " + p.Name}.run(ctx, keyOf(r, kind), kind, args)
	}
	if r.Verify {
		_, err := run(api.KindBackupVerify, api.BackupVerifyArgs{Guest: r.Guest, Dir: p.Dir})
		return policy.Result{At: s.Now().UTC()}, err
	}
	c, err := run(api.KindBackupCreate, api.BackupCreateArgs{Guest: r.Guest, Dir: p.Dir, Scheduled: &api.ScheduledBackup{Policy: p.Name, Due: r.Due, UUID: r.UUID, Mount: p.Mount}})
	if err != nil {
		return result, err
	}
	var b api.Backup
	if json.Unmarshal(c.Answer, &b) != nil || b.Created.IsZero() {
		return result, fmt.Errorf("command %d on %s has not reported its backup", c.ID, s.Host)
	}
	if result.At = b.Created; keep != (api.Retention{}) {
		if _, err := run(api.KindBackupPrune, api.BackupPruneArgs{Guest: r.Guest, Dir: p.Dir, Retention: keep, TimeZone: p.TimeZone}); err != nil {
			result.PruneError = err.Error()
		}
	}
	return result, nil
}

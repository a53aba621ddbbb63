package autobackup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
)

// create creates the backup of a run. A comparison needs more time and scratch space, and its failure must not leave the guest
// without a backup. It is then a flaw, and remains due.
func (s *Scheduler) create(ctx context.Context, r policy.Run) (c command.Child, flaw string, err error) {
	p := r.Policy
	args := api.BackupCreateArgs{
		Guest: r.Guest, Dir: p.Dir, Bandwidth: p.Bandwidth, Compare: r.Compare, Compress: p.Compress,
		Scheduled: &api.ScheduledBackup{Policy: p.Name, Due: r.Due, UUID: r.UUID, Mount: p.Mount},
	}
	if p.OperatorBackups > 0 { // theirs would keep this one from starting
		s.InterruptOperators(ctx, r.Guest)
	}
	c, err = s.submit(ctx, r, r.Kind, r.Kind, args)
	failed := err != nil && !errors.Is(err, errInterrupted) && c.Status != command.ChildAbsent && ctx.Err() == nil
	if !r.Compare || !failed {
		return c, "", err
	}
	flaw = "the disks were not compared with their backups: " + err.Error()
	args.Compare = false
	c, err = s.submit(ctx, r, "plain "+r.Kind, r.Kind, args)
	return c, flaw, err
}

// missedChanges returns an alarm for each guest with a finding, whether it has a policy or not.
func missedChanges(d policy.Document) (all []*alarm.Problem) {
	for _, uuid := range slices.Sorted(maps.Keys(d.Guests)) {
		g := d.Guests[uuid]
		var findings []string
		for _, dir := range slices.Sorted(maps.Keys(g.Missed)) {
			findings = append(findings, g.Missed[dir].Describe(dir))
		}
		if len(findings) > 0 {
			all = append(all, alarm.BackupMissed.Raise(alarm.About{Guest: g.Name, Detail: strings.Join(findings, "; ")}))
		}
	}
	return all
}

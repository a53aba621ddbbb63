package restore

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/command/job"
	"virtlvm/internal/command/job/step"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
)

// Start implements deps.Command.
func (k restorer) Start(ctx context.Context, c command.Command, p plan) error {
	w := activation.Work{Key: c.Key}
	if err := k.lockGuest(ctx, w, p); err != nil {
		return err
	}
	b, err := k.repo(p).Checker(backupdir.Headers).Open(ctx, p.Backup)
	if err != nil {
		return deps.Refusal(err)
	}
	if !slices.EqualFunc(p.Disks, b.Chains, func(d disk, c backupdir.Chain) bool { return d.Target == c.Target && d.Virtual == c.VirtualSize }) {
		return deps.InUse("the backup changed after the command was submitted; repeat the command")
	}
	step := step.RestoreBackup{Dir: p.Dir, ID: p.Backup}
	for i, d := range p.Disks {
		v, err := k.createVolume(ctx, w, d, b.Chains[i])
		if err == nil {
			err = k.reader().CopyKeys(ctx, b.Chains[i], k.Resolver.Root+deps.Device(d.To), d.Format)
		}
		if err != nil {
			return err
		}
		step.Add(d.Target, d.Format, v)
	}
	return k.Jobs.Start(ctx, job.Job{ID: c.Key, Description: "virtlvm: restore backup " + p.Backup, Steps: [][]string{step.Step()}})
}

// lockGuest excludes starts and snapshot commands on all hosts.
func (k restorer) lockGuest(ctx context.Context, w activation.Work, p plan) error {
	if p.New {
		return nil
	}
	var tree chain.Tree
	switch r, err := k.Records().Open(ctx, w, p.UUID, "", ""); {
	case errors.Is(err, record.ErrNone):
	case err != nil:
		return err
	case json.Unmarshal(r.Sections["snapshots"], &tree) == nil && tree.Pending != nil: // its repair would redefine the guest
		return deps.InUse("'virtlvm snapshot %s' of %q was interrupted; repeat it first, or restore to a new guest with --name", tree.Pending.Op, tree.Pending.Snapshot)
	}
	old, err := k.acquireOld(ctx, w, p)
	for _, v := range old {
		if !startable(v) {
			return deps.InUse("another command has changed %s; repeat the restore", v.Name())
		}
	}
	return err
}

// Look implements deps.Command.
func (k restorer) Look(ctx context.Context, c command.Command, p plan) (command.Status, error) {
	var largest int64
	for _, d := range p.Disks {
		largest = max(largest, d.Virtual)
	}
	return jobStatus(ctx, k.Jobs, c.Key, largest), nil
}

// Cancel implements deps.Command.
func (k restorer) Cancel(ctx context.Context, c command.Command, _ plan) error {
	return k.Jobs.Stop(ctx, c.Key)
}

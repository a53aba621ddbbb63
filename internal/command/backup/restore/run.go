package restore

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
)

// Prepare implements newvolumes.Producer.
func (k restorer) Prepare(ctx context.Context, w activation.Owner, p plan, outputs []dest.Dest) ([]job.Step, error) {
	if err := k.lockGuest(ctx, w, p); err != nil {
		return nil, err
	}
	b, err := k.repo(p).Checker(backupdir.Structure).OpenDisk(ctx, p.Backup, p.Only)
	if err != nil {
		return nil, refuse.TimeoutAsRefusal(err)
	}
	b = p.withoutKept(b)
	isPlanned := func(d disk, c backupdir.Chain) bool { return d.Target == c.Target && d.Virtual == c.VirtualSize }
	if !slices.EqualFunc(p.Disks, b.Chains, isPlanned) {
		return nil, refuse.InUse("the backup changed after the command was submitted; repeat the command")
	}

	restore := step.RestoreBackup{Dir: p.Dir, ID: p.Backup, Bandwidth: p.Bandwidth, Unverified: p.AllowDamaged, Origin: p.Origin}
	if p.Origin != nil {
		restore.Bandwidth = 0 // rclone applies it
	}
	for i, d := range p.Disks {
		v, err := k.createImage(ctx, outputs[i], d, b.Chains[i], p)
		if err != nil {
			return nil, err
		}
		if d.Base != "" {
			restore.Overlays = append(restore.Overlays, step.NewBackupOverlay(d.Target, d.Base, v))
		}
		if d.Overlay {
			restore.Pins = append(restore.Pins, v.ID)
		} else {
			restore.Add(d.Target, d.Format, v)
		}
	}
	return job.Steps("reading the backup", restore.Step()), nil
}

// lockGuest excludes starts and snapshot commands on all hosts.
func (k restorer) lockGuest(ctx context.Context, w activation.Owner, p plan) error {
	if p.New {
		return nil
	}
	if err := k.lockRecord(ctx, w, p); err != nil {
		return err
	}
	if err := k.lockStranded(ctx, w, p); err != nil {
		return err
	}
	if err := k.lockKept(ctx, w, p); err != nil {
		return err
	}
	old, err := k.acquireOld(ctx, w, p)
	if err != nil {
		return err
	}
	for _, v := range old {
		if !startable(v) {
			return refuse.InUse("another command has changed %s; repeat the restore", v.Name())
		}
	}
	return k.lockWithoutSilent(ctx, w, p)
}

// lockRecord locks the record of a guest, if it has one. It refuses an unfinished snapshot command, whose repair would redefine the guest.
func (k restorer) lockRecord(ctx context.Context, w activation.Owner, p plan) error {
	if p.Lost.Record {
		return nil
	}
	writer, err := k.Records().Await(ctx, w, p.UUID, "", "")
	if errors.Is(err, record.ErrNone) {
		return nil
	}
	if err != nil {
		return err
	}
	tree, err := record.Snapshots.Read(writer.Record)
	if err != nil {
		return err
	}
	if tree.Pending != nil && !p.losesSnapshots(tree) {
		return refuse.InUse("a command on snapshot %q was interrupted; first repeat %s, or restore to a new guest with --name",
			tree.Pending.Snapshot, api.Advise("virtlvm snapshot %s %s %s", tree.Pending.Op, p.Name, tree.Pending.Snapshot))
	}
	return nil
}

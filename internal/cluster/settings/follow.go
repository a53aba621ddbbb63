package settings

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
)

// Run makes a pass at once, at each tick of an interval, and after Wake.
func (k *Keeper) Run(ctx context.Context, interval time.Duration) {
	for pass := view.New(ctx); ; {
		task.Do(ctx, func() { tolerate.Log(ctx, "follow the settings of the cluster", k.Pass(pass)) })
		select {
		case <-time.After(task.UntilTick(ctx, interval)):
			pass = task.TickView(ctx)
		case <-k.wake:
			pass = view.New(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// Wake announces that virtlvm.toml has been read again.
func (k *Keeper) Wake() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// Pass renews this host's copy, and corrects the values of the hosts in the record. It writes only if they have changed, and runs no
// program in a cluster that has no record and needs none.
func (k *Keeper) Pass(ctx context.Context) error {
	known := k.known.Load()
	isUnused := known.unread == nil && known.isEmpty() && len(k.Listed()) == 0 && len(k.File().Set) == 0
	if isUnused {
		return nil
	}
	doc, err := k.Read(ctx)
	if err != nil || k.corrected(doc).Equal(doc) || k.Removed(k.Host) {
		return err
	}
	if err := k.publish(view.New(ctx), doc); err != nil {
		return fmt.Errorf("cannot store the values of virtlvm.toml: %w", err)
	}
	return nil
}

// publish stores the corrected form of a document, and tells the other hosts.
func (k *Keeper) publish(ctx context.Context, present *Document) error {
	vgs, err := k.OpenVGs(ctx)
	if err != nil || len(vgs) == 0 {
		return err
	}
	if present.isEmpty() {
		if err := k.checkNoRecordElsewhere(ctx); err != nil {
			return err
		}
	}
	err = k.WithKey(ctx, func(key string) error {
		_, err := k.Update(ctx, key, func(*Document) {})
		return err
	})
	if err != nil {
		return err
	}
	_, missing := k.Ask(ctx, Query{Read: true})
	missing.Log(ctx, "announce the settings of the cluster") // each host also reads them in its next pass
	return nil
}

// checkNoRecordElsewhere keeps a host that lacks a VG from creating a second record.
func (k *Keeper) checkNoRecordElsewhere(ctx context.Context) error {
	reports, missing := k.Ask(ctx, Query{})
	missing.Log(ctx, "ask for the record of the cluster")
	for _, report := range reports {
		for _, vg := range report.Value.RecordIn {
			volumes, err := k.Records().Engine.Inventory(ctx, vg)
			if err != nil {
				return err
			}
			if volumes == nil {
				return fmt.Errorf("%s has the record of the cluster in volume group %s, which this host does not find", report.Host, vg)
			}
		}
	}
	return nil
}

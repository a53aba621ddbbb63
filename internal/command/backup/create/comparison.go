package create

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/diskbackup"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/engine/activation"
)

func describeComparison(d backupdir.Disk) string {
	text := fmt.Sprintf("%s was compared with the previous backup because %s", d.Target, d.Comparison.Reason)
	if d.Comparison.Missed > 0 {
		text += fmt.Sprintf(", and %s of missed changes were stored", api.FormatSize(d.Comparison.Missed))
	}
	return text
}

// reportMissed raises the alarm about the changes that a backup has found missing from its chain. A backup that has read all
// disks on request, and found none, ends that alarm. An error means that the call must be repeated.
func (k backupCreate) reportMissed(ctx context.Context, r *run, m backupdir.Manifest) error {
	p := r.Plan
	found := policy.Comparison{Finding: policy.Finding{Backup: m.ID}, Guest: m.Guest, UUID: m.UUID, Host: k.Host, Dir: filepath.Dir(p.Path)}
	found.Created = m.Created
	for _, d := range m.Disks {
		found.Consequent = found.Consequent || d.Comparison.Reason == diskbackup.Suspected
		if d.Comparison.Missed > 0 {
			found.Disks = append(found.Disks, d.Target)
			found.Bytes += d.Comparison.Missed
		}
	}
	confirms := (p.Compare || p.Full) && m.Exact()
	if found.Bytes == 0 && !confirms {
		return nil
	}
	err := k.storeComparison(ctx, r.Owner(), found)
	if r.Retries(ctx, err) {
		return err
	}
	if found.Bytes > 0 {
		api.Warn(ctx, api.WarnProtection, "", "%s", found.Describe(found.Dir))
	}
	if err != nil {
		api.Warn(ctx, api.WarnOther, "", "cannot update the alarm about missed changes: %v", err)
	}
	return nil
}

func (k backupCreate) storeComparison(ctx context.Context, owner activation.Owner, found policy.Comparison) error {
	store := k.Policies()
	store.Wait = time.Minute
	known, err := store.Read(ctx)
	if err != nil || !known.SetComparison(found) {
		return err
	}
	vgs, err := k.SharedVGs().OpenVGs(ctx)
	if err != nil {
		return err
	}
	_, err = store.Update(ctx, owner, vgs, func(d policy.Document) error {
		d.SetComparison(found)
		return nil
	})
	k.BackupsChanged()
	return err
}

// suspicion returns diskbackup.Request.Suspect. A time from a wrong clock would make every backup a comparison.
func (k backupCreate) suspicion(ctx context.Context, uuid string) time.Time {
	stored, err := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "determine whether another chain has missed changes", err)
	since := stored.Guests[uuid].Suspect
	if since.After(k.Now().AddDate(0, 0, 1)) {
		return time.Time{}
	}
	return since
}

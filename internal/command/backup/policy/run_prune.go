package policy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/userfiles"
)

// explainPrune lists the backups of a guest that the prune after its new backup removes.
func (k runner) explainPrune(ctx context.Context, d *command.Description, p api.BackupPolicy, guest, uuid string) {
	ids, err := k.prunedBackups(ctx, p, guest, uuid)
	if err != nil {
		api.Warn(ctx, api.WarnNotChecked, "", "it is unknown which backups of guest %s are pruned: %v", guest, err)
		return
	}
	for _, id := range ids {
		loss := d.Lose(backups.Object(id, uuid), fmt.Sprintf("the state of guest %s at %s", guest, backups.TimeOf(id)))
		loss.Detail = "it stays while it is needed, as for an upload or as the last backup of a disk"
	}
}

func (k runner) prunedBackups(ctx context.Context, p api.BackupPolicy, guest, uuid string) ([]string, error) {
	found, err := k.BackupRoots().Find(ctx, p.Dir, userfiles.BackupQuery{Guest: guest, UUID: uuid})
	if err != nil || len(found.Own) == 0 {
		return nil, err
	}
	repo := found.Own[0]
	ids, err := repo.IDs(ctx)
	if err != nil {
		return nil, err
	}
	catalog, err := repo.Catalog(ctx, ids)
	if err != nil {
		return nil, err
	}
	rules := backupdir.Rules{Retention: p.Retention, TimeZone: p.TimeZone, Policy: p.Name, Since: p.Created}
	return displaced(catalog, rules, k.Now())
}

// displaced returns the IDs of the intact backups that rules do not keep once their policy has added one more.
func displaced(present backupdir.Catalog, rules backupdir.Rules, now time.Time) ([]string, error) {
	next := backupdir.Entry{Manifest: backupdir.Manifest{ID: "next", Policy: rules.Policy, Created: now, Due: now}}
	retained, err := append(slices.Clone(present), next).Retain(rules)
	if err != nil {
		return nil, err
	}

	var ids []string
	for _, backup := range present {
		isCounted := backup.Problem == nil && rules.Covers(backup.Manifest)
		if isCounted && retained.Reasons[backup.ID] == "" {
			ids = append(ids, backup.ID)
		}
	}
	return ids, nil
}

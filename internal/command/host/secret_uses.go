package host

import (
	"context"
	"errors"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/objects"
)

// secretUse is something besides a registered guest that cannot be read without a secret.
type secretUse struct {
	what  string // such as "volume vg_san/data"
	rules api.PlacementRules
}

// otherUses finds a detached volume or a backup for each of some secrets, by the UUID of the secret. With an error, it may lack some.
func otherUses(ctx context.Context, d deps.Deps, secrets []objects.Secret) (map[string]secretUse, error) {
	uses := map[string]secretUse{}
	open := map[objects.Ref]string{} // the UUIDs of the secrets without a use
	for _, secret := range secrets {
		if volumes := d.Engine.CachedTagged(model.TagLUKS + secret.UUID); len(volumes) > 0 {
			uses[secret.UUID] = secretUse{what: "volume " + volumes[0].Name()}
			continue
		}
		for _, ref := range secret.Refs() {
			open[ref] = secret.UUID
		}
	}
	if len(open) == 0 {
		return uses, nil
	}

	err := eachBackup(ctx, d, func(backup backupdir.Manifest, refs []objects.Ref) {
		for _, ref := range refs {
			if uuid, isOpen := open[ref]; isOpen { // the latest backup comes last, and has the rules that count
				uses[uuid] = secretUse{what: fmt.Sprintf("backup %s of guest %s", backup.ID, backup.Guest), rules: backup.Rules()}
			}
		}
	})
	return uses, err
}

// eachBackup visits the backups in the known directories, with what each refers to. It goes on after an error.
func eachBackup(ctx context.Context, d deps.Deps, visit func(backupdir.Manifest, []objects.Ref)) error {
	searched, failed := backups.Search(ctx, d, "", "", "")
	switch api.KindOf(failed) {
	case api.KindBadRequest: // there is no backup directory, unless one that a policy names is unusable
		if stored, err := d.Policies().Read(ctx); err == nil && len(stored.Policies) == 0 {
			failed = nil
		}
	case api.KindUnreachable: // a host cannot name its own directories, which are out of reach in any case
		failed = nil
	default:
	}

	for _, found := range searched {
		for _, guest := range found.All() {
			failed = errors.Join(failed, eachBackupIn(ctx, guest.Repo, visit))
		}
	}
	return failed
}

func eachBackupIn(ctx context.Context, repo backupdir.Repo, visit func(backupdir.Manifest, []objects.Ref)) error {
	ids, failed := repo.IDs(ctx)
	for _, id := range ids {
		backup, err := repo.Load(ctx, id)
		if inventory.IsGone(err) { // a prune has just removed it
			continue
		}
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		refs, err := refsOfBackup(ctx, repo, backup)
		failed = errors.Join(failed, err)
		visit(backup, refs)
	}
	return failed
}

// refsOfBackup also reads the definition, which alone names the secret of a TPM.
func refsOfBackup(ctx context.Context, repo backupdir.Repo, backup backupdir.Manifest) ([]objects.Ref, error) {
	var refs []objects.Ref
	for _, disk := range backup.Disks {
		refs = append(refs, objects.SecretRef(disk.Encryption.UUID, objects.UsageVolume, disk.Encryption.Usage))
	}
	definition, err := repo.Definition(ctx, backup.ID)
	if err != nil {
		return refs, err
	}
	defined, err := objects.RefsOf(string(definition))
	return append(refs, defined...), err
}

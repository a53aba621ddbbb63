package backup

import (
	"context"
	"errors"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/disk/seed"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// recordUpload lets 'backup status' show the backup with an ID as the latest in the remote.
func (k copier) recordUpload(ctx context.Context, r *directoryRun, id string) {
	repo := backupdir.Repo{FS: k.Files, Path: r.Plan.Dirs[0]}
	m, err := repo.Load(ctx, id)
	if err != nil {
		backups.WarnStatus(ctx, err)
		return
	}
	upload := policy.Upload{Backup: id, Created: m.Created}
	upload.Encryption, err = k.encryptionOf(ctx, repo, m, r.Plan.Remote)
	tolerate.Warn(ctx, "determine whether the copy is encrypted", err)

	subject := policy.Subject{Guest: m.Guest, UUID: r.Plan.UUID, Host: k.Host}
	isNewChain := r.Plan.Copy != nil && r.Plan.Copy.NewChain
	_, err = k.BackupStore().UpdatePolicies(ctx, r.Key, func(d policy.Document) { d.SetUpload(subject, r.Plan.Remote, upload, isNewChain) })
	if err != nil && !errors.Is(err, record.ErrNoPlace) { // the start has warned of that
		backups.WarnStatus(ctx, err)
	}
}

// encryptionOf returns api.CopyProof.Encryption. A cloud-init seed and the NVRAM cannot be encrypted, and do not count as disks.
func (k copier) encryptionOf(ctx context.Context, repo backupdir.Repo, m backupdir.Manifest, remote string) (string, error) {
	config, err := k.Remotes().Config()
	if err != nil {
		return "", err
	}
	if config.Encrypted(remote) {
		return api.EncryptedByRemote, nil
	}
	if !slices.ContainsFunc(m.Disks, backupdir.Disk.Encrypted) {
		return api.NotEncrypted, nil
	}

	definition, _, err := repo.Guest(ctx, m)
	if err != nil {
		return "", err
	}
	dom, err := domain.Parse(definition)
	if err != nil {
		return "", err
	}
	for _, saved := range m.Disks {
		isSeed := slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return d.Target == saved.Target && d.Serial == seed.Serial })
		if !saved.Encrypted() && !isSeed && saved.Target != gueststate.NVRAM {
			return api.NotEncrypted, nil
		}
	}
	return api.EncryptedByDisks, nil
}

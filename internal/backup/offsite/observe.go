package offsite

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/qemuimg"
)

// observe lists both sides, and marks the damage that this shows. It returns the last backup in the cluster's own chains
// that is no later than the directory's, or zero.
func (u *Upload) observe(ctx context.Context) (backupdir.Entry, error) {
	qemuimg.Announce(u.Progress, "listing the remote", 0)
	if err := u.listLocal(ctx); err != nil {
		return backupdir.Entry{}, err
	}
	copied, err := u.Repo.Copied(ctx, u.copy())
	if err != nil {
		return backupdir.Entry{}, err
	}
	if err := u.listRemote(ctx); err != nil {
		return backupdir.Entry{}, err
	}
	u.forgetInterrupted(copied)

	var last backupdir.Entry
	for _, entry := range u.own {
		if err := u.report(ctx, u.guest.Chain(entry), entry.Problem); err != nil {
			return backupdir.Entry{}, err
		}
		if entry.ID <= u.latestLocal() {
			last = entry
		}
	}

	if last.Problem != nil && !last.Unknown() { // a restore or another cluster may have marked it
		u.noteDamage(last.Problem.Error())
	}
	copiedIsLost := copied > last.ID && !u.guest.Listed().Has(copied)
	if copiedIsLost {
		return last, u.reportLost(ctx, copied)
	}
	return last, nil
}

// listLocal sets u.local. It fails unless it can list the whole directory, and finds a backup there.
func (u *Upload) listLocal(ctx context.Context) error {
	ids, err := u.Repo.IDs(ctx)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		return refuse("%s contains no backup", u.Repo.Path)
	}

	u.local = ids
	return nil
}

// latestLocal returns the ID of the latest backup in the directory.
func (u *Upload) latestLocal() string { return u.local[len(u.local)-1] }

// listRemote sets u.guest and u.own, after it has adopted the chains without an owner that are this cluster's.
func (u *Upload) listRemote(ctx context.Context) error {
	guest, err := u.To.guest(ctx, u.UUID)
	if err != nil {
		return err
	}
	u.guest = guest

	if err := u.adopt(ctx); err != nil {
		return err
	}
	u.own = u.To.Catalog(ctx, u.guest.ownedBy(u.Cluster))
	return nil
}

// forgetInterrupted drops a last backup whose upload broke off in its manifest. Some remotes keep the start of such a file.
// copied is the latest backup that the directory records as uploaded.
func (u *Upload) forgetInterrupted(copied string) {
	if len(u.own) == 0 {
		return
	}
	last := u.own[len(u.own)-1]
	manifestIsBroken := !last.Readable() && !last.Unknown()
	awaitsUpload := last.ID > copied && slices.Contains(u.local, last.ID)
	if !manifestIsBroken || !awaitsUpload {
		return
	}

	u.own = u.own[:len(u.own)-1]
	for i, chain := range u.guest.Chains {
		if chain.Dir == last.Dir {
			u.guest.Chains[i].IDs = chain.IDs[:len(chain.IDs)-1]
		}
	}
}

// noteDamage puts damage in the result, unless that has some already.
func (u *Upload) noteDamage(damage string) {
	if u.result.Damage == "" {
		u.result.Damage = damage
	}
}

// report marks damage that was not known, and puts it in the result.
func (u *Upload) report(ctx context.Context, chain Chain, problem error) error {
	name, isNew := chain.newDamage(problem)
	if !isNew {
		return nil
	}
	u.noteDamage(problem.Error())
	return u.To.Reader(chain).mark(ctx, name)
}

// reportLost reports an uploaded backup whose manifest has vanished, and marks the first chain that has files of it.
func (u *Upload) reportLost(ctx context.Context, id string) error {
	for _, chain := range u.guest.ownedBy(u.Cluster).Chains {
		if chain.mentions(id) { // a later one may be its unfinished replacement
			return u.report(ctx, chain, u.To.Reader(chain).damaged(backupdir.ManifestName(id), missing))
		}
	}

	if !u.disksTakeTurns() {
		u.noteDamage(Lost(u.To.Path, id))
	}
	return nil
}

// disksTakeTurns reports whether the cluster has accepted several remotes at the path. Another of them may then have a backup
// that this one lacks.
func (u *Upload) disksTakeTurns() bool { return len(u.IDs) > 1 }

// reportVanished notices the earlier backups that have left no trace, or only the files of an interrupted upload.
func (u *Upload) reportVanished(ctx context.Context) {
	if u.disksTakeTurns() {
		return
	}
	retained, err := u.Repo.Retained(ctx, u.copy(), u.Cluster)
	if err != nil {
		u.note("the loss of an earlier chain would go unnoticed: %v", err)
	}

	listed := u.guest.Listed()
	for _, id := range slices.Backward(retained) {
		if !listed.Has(id) {
			u.noteDamage(Lost(u.To.Path, id))
		}
	}
}

// recordRetained lets the next upload notice the loss of these backups.
func (u *Upload) recordRetained(ctx context.Context, latest backupdir.Entry, retained backupdir.Catalog) error {
	var ids []string
	for _, entry := range retained {
		ids = append(ids, entry.ID)
	}
	return u.Repo.SetRetained(ctx, u.copy(), u.Cluster, latest.ID, api.SortedSet(ids))
}

// Lost describes a backup that a remote has received, but does not list.
func Lost(remote, id string) string { return remote + " no longer has backup " + id }

package offsite

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/disk/qemuimg"
)

// observe lists both sides, and marks the damage that this shows. It returns the last backup in the cluster's own chains
// that is no later than the directory's, or zero.
func (u *Upload) observe(ctx context.Context) (last backupdir.Entry, err error) {
	qemuimg.Announce(u.Progress, "listing the remote", 0)
	if u.local, err = u.Repo.IDs(ctx); len(u.local) == 0 {
		return last, cmp.Or(err, refuse("%s contains no backup", u.Repo.Path))
	}
	copied, err := u.Repo.Copied(ctx, u.copy())
	if err != nil {
		return last, err
	}
	if u.guest, err = u.To.guest(ctx, u.UUID); err != nil {
		return last, err
	}
	if err := u.adopt(ctx); err != nil {
		return last, err
	}
	u.own = u.To.Catalog(ctx, u.guest.ownedBy(u.Cluster))
	u.forgetInterrupted(copied)
	for _, e := range u.own {
		if err := u.report(ctx, u.guest.Chain(e), e.Problem); err != nil {
			return last, err
		}
		if e.ID <= u.local[len(u.local)-1] {
			last = e
		}
	}
	if last.Problem != nil && !last.Unknown() { // a restore or another cluster may have marked it
		u.result.Damage = cmp.Or(u.result.Damage, last.Problem.Error())
	}
	if copied > last.ID && !u.guest.Listed().Has(copied) {
		return last, u.reportLost(ctx, copied)
	}
	return last, nil
}

// forgetInterrupted drops a last backup whose upload broke off in its manifest. Some remotes keep the start of such a file.
func (u *Upload) forgetInterrupted(copied string) {
	if len(u.own) == 0 {
		return
	}
	e := u.own[len(u.own)-1]
	if e.Readable() || e.Unknown() || e.ID <= copied || !slices.Contains(u.local, e.ID) {
		return
	}
	u.own = u.own[:len(u.own)-1]
	for i, c := range u.guest.Chains {
		if c.Dir == e.Dir {
			u.guest.Chains[i].IDs = c.IDs[:len(c.IDs)-1]
		}
	}
}

// report marks damage that was not known.
func (u *Upload) report(ctx context.Context, c Chain, problem error) error {
	name, isNew := c.news(problem)
	if !isNew {
		return nil
	}
	u.result.Damage = cmp.Or(u.result.Damage, problem.Error())
	return u.To.Reader(c).mark(ctx, name)
}

// reportLost is report for a backup whose manifest has vanished.
func (u *Upload) reportLost(ctx context.Context, id string) error {
	for _, c := range u.guest.ownedBy(u.Cluster).Chains {
		if c.mentions(id) { // a later one may be its unfinished replacement
			return u.report(ctx, c, u.To.Reader(c).damaged(backupdir.ManifestName(id), missing))
		}
	}
	if len(u.IDs) <= 1 { // otherwise disks take turns, and another may have it
		u.result.Damage = cmp.Or(u.result.Damage, Lost(u.To.Path, id))
	}
	return nil
}

// reportVanished notices the earlier backups that have left no trace, or only the files of an interrupted upload.
func (u *Upload) reportVanished(ctx context.Context) {
	if len(u.IDs) > 1 { // disks take turns, and another may have them
		return
	}
	retained, err := u.Repo.Retained(ctx, u.copy(), u.Cluster)
	if err != nil {
		u.note("the loss of an earlier chain would go unnoticed: %v", err)
	}
	listed := u.guest.Listed()
	for _, id := range slices.Backward(retained) {
		if !listed.Has(id) {
			u.result.Damage = cmp.Or(u.result.Damage, Lost(u.To.Path, id))
		}
	}
}

// recordRetained lets the next upload notice the loss of these backups.
func (u *Upload) recordRetained(ctx context.Context, latest backupdir.Entry, retained backupdir.Catalog) error {
	var ids []string
	for _, e := range retained {
		ids = append(ids, e.ID)
	}
	return u.Repo.SetRetained(ctx, u.copy(), u.Cluster, latest.ID, api.SortedSet(ids))
}

// Lost describes a backup that a remote has received, but does not list.
func Lost(remote, id string) string { return remote + " no longer has backup " + id }

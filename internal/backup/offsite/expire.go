package offsite

import (
	"context"
	"errors"
	"path"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
)

// probeName is a file that shows whether the credentials allow deletions.
const probeName = "expiring"

var errSuccessorDamaged = errors.New("the remote has damaged a backup since its upload; check the remote")

// expire removes the cluster's chains of which no backup is retained, after it has read back what takes their place. A
// failure is only a note, because the credentials may not allow deletions.
func (u *Upload) expire(ctx context.Context, latest backupdir.Entry) error {
	keepsAll := func(r backupdir.Rules) bool { return r.Retention == api.Retention{} }
	if len(u.Keep) == 0 || slices.ContainsFunc(u.Keep, keepsAll) || u.Cluster == "" || !u.final(latest) {
		if err := u.recordRetained(ctx, latest, u.own); err != nil {
			u.note("the loss of an earlier chain would go unnoticed: %v", err)
		}
		return ctx.Err()
	}
	err := u.removeExpired(ctx, latest)
	if err == nil || errors.Is(err, errSuccessorDamaged) || ctx.Err() != nil {
		return err
	}
	u.note("an expired chain remains: %v", err)
	return nil
}

func (u *Upload) removeExpired(ctx context.Context, latest backupdir.Entry) error {
	backups := u.own.Where(func(e backupdir.Entry) bool {
		best, _ := u.own.Find(e.ID)
		return best.Dir == e.Dir || best.Problem != nil
	})
	kept, err := u.retained(backups)
	if err != nil {
		return err
	}
	successors := u.successors(backups)
	kept = append(kept, successors...)
	if err := u.recordRetained(ctx, latest, kept); err != nil {
		return err
	}
	expired := slices.DeleteFunc(u.guest.ownedBy(u.Cluster).Chains, func(c Chain) bool {
		inProgress := len(c.IDs) == 0 && c.number >= u.guest.Chain(latest).number && path.Base(c.Dir) > latest.ID
		return inProgress || len(c.removable()) == 0 || slices.ContainsFunc(kept, func(e backupdir.Entry) bool { return e.Dir == c.Dir })
	})
	if len(expired) == 0 {
		return nil
	}
	if err := u.tryDeletion(ctx, expired[0]); err != nil {
		return err
	}
	if err := u.readBack(ctx, successors); err != nil {
		return err
	}
	for _, c := range expired {
		if err := u.To.deleteAll(ctx, c, c.removable()); err != nil {
			return err
		}
		u.result.Expired++
	}
	return nil
}

// retained applies the rules of each policy to its own backups. Any other backup stays while the directory has it. No command
// deletes it in the remote, so the rules are then applied to such backups among themselves.
func (u *Upload) retained(backups backupdir.Catalog) (backupdir.Catalog, error) {
	kept := backups.Where(backupdir.Entry.Unknown)
	if len(kept) > 0 {
		u.note("a chain cannot expire while it is unreadable: %v", kept[0].Problem)
	}
	others := backups.Where(func(e backupdir.Entry) bool {
		return e.Readable() && !slices.ContainsFunc(u.Keep, func(r backupdir.Rules) bool { return r.Covers(e.Manifest) })
	})
	kept = append(kept, others.Where(func(e backupdir.Entry) bool { return slices.Contains(u.local, e.ID) })...)
	for _, rules := range u.Keep {
		own, err := backups.Retain(rules)
		if err != nil {
			return nil, err
		}
		rules.Policy = ""
		rest, err := others.Retain(rules)
		if err != nil {
			return nil, err
		}
		kept = append(kept, backups.Where(func(e backupdir.Entry) bool {
			return own.Reasons[e.ID] != "" || rest.Reasons[e.ID] != "" || e.Problem != nil && own.Recent[e.ID]
		})...)
	}
	return kept, nil
}

// successors returns the latest backup, and the latest of each disk and each policy.
func (u *Upload) successors(backups backupdir.Catalog) backupdir.Catalog {
	all := append(backups.LastCopies(u.Disks), backups[len(backups)-1])
	for _, rules := range u.Keep {
		own := backups.Where(func(e backupdir.Entry) bool { return e.Problem == nil && rules.Covers(e.Manifest) })
		if e, found := own.Find(""); found {
			all = append(all, e)
		}
	}
	return backups.Where(func(e backupdir.Entry) bool { return all.Has(e.ID) })
}

// tryDeletion spares a remote that allows none a download after each upload.
func (u *Upload) tryDeletion(ctx context.Context, c Chain) error {
	name := path.Join(c.Dir, probeName)
	if !c.has(probeName) {
		if err := u.To.put(ctx, name, "This chain has expired."); err != nil {
			u.note("%v", err) // a full remote needs the expiry all the more
			return nil
		}
	}
	delete(c.files, probeName)
	return u.To.Delete(ctx, name)
}

func (u *Upload) readBack(ctx context.Context, successors backupdir.Catalog) error {
	found, err := u.To.verify(ctx, u.guest, successors.Where(func(e backupdir.Entry) bool { return e.Problem == nil }), u.Progress)
	u.result.Notes = append(u.result.Notes, found.Notes...)
	if len(found.Damage) == 0 {
		return err
	}
	u.result.Damage = found.Damage[0]
	u.NewChain = found.Unmarked
	return errSuccessorDamaged
}

// removable lists the files of a chain in the order of their removal. The manifests come first, the latest of them first, so
// that every backup that is listed is complete. The claims come last. It leaves out files that no chain can have.
func (c Chain) removable() []string {
	var manifests, rest, claims []string
	for _, name := range c.names() {
		switch id := backupdir.IDOf(wholeName(name)); {
		case id != "" && name == backupdir.ManifestName(id):
			manifests = append(manifests, name)
		case id != "" || name == damagedName || name == probeName:
			rest = append(rest, name)
		case claimName.MatchString(name):
			claims = append(claims, name)
		}
	}
	slices.Reverse(manifests)
	return slices.Concat(manifests, rest, claims)
}

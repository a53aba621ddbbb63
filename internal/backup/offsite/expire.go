package offsite

import (
	"context"
	"errors"
	"path"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
)

// Expiry removes whole chains of this cluster. It ends each upload, under the same lock.
//
// Steps:
//  1. Select the backups that stay: those that the rules retain, and the successors, which are the latest of the guest, of
//     each disk and of each policy. Record them in the backup directory, so that the next upload notices their loss.
//  2. Select the chains that have none of them, except one that an upload is still beginning.
//  3. Write and delete a probe, to learn whether the credentials allow deletions.
//  4. Read back and verify the successors that have no known problem. If that fails, nothing expires.
//  5. Delete the files of each chain: the manifests, latest first, then the other files, and the claims last.
//
// Commit point: for each backup, the deletion of its manifest. No file of a backup is deleted before step 4 has succeeded.
//
// After a crash: every backup that is still listed is complete, and a chain keeps its owner as long as it has any data. The
// next upload, on any host, selects the chains again and removes what is left of them.

// probeName is a file that shows whether the credentials allow deletions.
const probeName = "expiring"

var errSuccessorDamaged = errors.New("the remote has damaged a backup since its upload; check the remote")

// expire removes the cluster's chains of which no backup is retained, after it has read back what takes their place. A
// failure is only a note, because the credentials may not allow deletions.
func (u *Upload) expire(ctx context.Context, latest backupdir.Entry) error {
	if !u.mayExpire(latest) {
		if err := u.recordRetained(ctx, latest, u.own); err != nil {
			u.note("the loss of an earlier chain would go unnoticed: %v", err)
		}
		return ctx.Err()
	}

	err := u.removeExpired(ctx, latest)
	if err == nil {
		return nil
	}
	if errors.Is(err, errSuccessorDamaged) || ctx.Err() != nil {
		return err
	}
	u.note("an expired chain remains: %v", err)
	return nil
}

// mayExpire reports whether every policy limits its backups, the cluster can tell its chains from others, and it has
// uploaded nothing after the latest backup of the directory.
func (u *Upload) mayExpire(latest backupdir.Entry) bool {
	keepsAll := func(rules backupdir.Rules) bool { return rules.Retention == api.Retention{} }
	if len(u.Keep) == 0 || slices.ContainsFunc(u.Keep, keepsAll) {
		return false
	}
	return u.Cluster != "" && u.final(latest)
}

// removeExpired performs the steps of an expiry.
func (u *Upload) removeExpired(ctx context.Context, latest backupdir.Entry) error {
	// Of a backup that is in several chains, only the best copy counts, unless even that has a problem.
	backups := u.own.Where(func(entry backupdir.Entry) bool {
		best, _ := u.own.Find(entry.ID)
		return best.Dir == entry.Dir || best.Problem != nil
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

	expired := u.expiredChains(latest, kept)
	if len(expired) == 0 {
		return nil
	}
	if err := u.tryDeletion(ctx, expired[0]); err != nil {
		return err
	}
	if err := u.readBack(ctx, successors); err != nil {
		return err
	}

	for _, chain := range expired {
		if err := u.To.deleteAll(ctx, chain, chain.removable()); err != nil {
			return err
		}
		u.result.Expired++
	}
	return nil
}

// expiredChains returns the cluster's chains that have files to remove and none of the kept backups.
func (u *Upload) expiredChains(latest backupdir.Entry, kept backupdir.Catalog) []Chain {
	var expired []Chain
	for _, chain := range u.guest.ownedBy(u.Cluster).Chains {
		afterLatest := chain.number >= u.guest.Chain(latest).number && path.Base(chain.Dir) > latest.ID
		inProgress := len(chain.IDs) == 0 && afterLatest
		hasKeptBackup := slices.ContainsFunc(kept, func(entry backupdir.Entry) bool { return entry.Dir == chain.Dir })
		if inProgress || hasKeptBackup || len(chain.removable()) == 0 {
			continue
		}
		expired = append(expired, chain)
	}
	return expired
}

// retained applies the rules of each policy to its own backups. Any other backup stays while the directory has it. No command
// deletes it in the remote, so the rules are then applied to such backups among themselves. Those of operators take no part, because
// they would displace the others.
func (u *Upload) retained(backups backupdir.Catalog) (backupdir.Catalog, error) {
	kept := backups.Where(backupdir.Entry.Unknown)
	if len(kept) > 0 {
		u.note("a chain cannot expire while it is unreadable: %v", kept[0].Problem)
	}

	if archive := backups.Where(u.isArchived); len(archive) > 0 {
		u.note("copies of policy %s, which no longer uses the remote, do not expire", archive[0].Policy)
		kept = append(kept, archive...)
	}

	others := backups.Where(func(entry backupdir.Entry) bool { return entry.Readable() && !u.coveredByPolicy(entry) })
	stillLocal := others.Where(func(entry backupdir.Entry) bool { return slices.Contains(u.local, entry.ID) })
	kept = append(kept, stillLocal...)

	manual := others.Where(func(entry backupdir.Entry) bool { return entry.OperatorPolicy == "" })
	for _, rules := range u.Keep {
		byRules, err := retainedBy(rules, backups, manual)
		if err != nil {
			return nil, err
		}
		kept = append(kept, byRules...)
	}
	return kept, nil
}

func (u *Upload) isArchived(entry backupdir.Entry) bool {
	ofAnotherPolicy := entry.Policy != "" && len(u.Copying) > 0 && !slices.Contains(u.Copying, entry.Policy)
	return ofAnotherPolicy && entry.Created.Before(u.Since)
}

func (u *Upload) coveredByPolicy(entry backupdir.Entry) bool {
	return slices.ContainsFunc(u.Keep, func(rules backupdir.Rules) bool { return rules.Covers(entry.Manifest) })
}

// retainedBy returns the backups that the rules of one policy keep, among its own and among the others, which no policy covers.
func retainedBy(rules backupdir.Rules, backups, others backupdir.Catalog) (backupdir.Catalog, error) {
	own, err := backups.Retain(rules)
	if err != nil {
		return nil, err
	}
	rules.Policy = ""
	rest, err := others.Retain(rules)
	if err != nil {
		return nil, err
	}

	return backups.Where(func(entry backupdir.Entry) bool {
		selected := own.Reasons[entry.ID] != "" || rest.Reasons[entry.ID] != ""
		recentWithProblem := entry.Problem != nil && own.Recent[entry.ID]
		return selected || recentWithProblem
	}), nil
}

// successors returns the latest backup, and the latest of each disk and each policy.
func (u *Upload) successors(backups backupdir.Catalog) backupdir.Catalog {
	latest := append(backups.LastCopies(u.Disks), backups[len(backups)-1])
	for _, rules := range u.Keep {
		intact := backups.Where(func(entry backupdir.Entry) bool { return entry.Problem == nil && rules.Covers(entry.Manifest) })
		if entry, found := intact.Find(""); found {
			latest = append(latest, entry)
		}
	}
	return backups.Where(func(entry backupdir.Entry) bool { return latest.Has(entry.ID) })
}

// tryDeletion fails if the remote allows no deletions. That spares such a remote the download of the successors after each
// upload.
func (u *Upload) tryDeletion(ctx context.Context, chain Chain) error {
	name := path.Join(chain.Dir, probeName)
	if !chain.has(probeName) {
		if err := u.To.put(ctx, name, "This chain has expired."); err != nil {
			u.note("%v", err) // a full remote needs the expiry all the more
			return nil
		}
	}

	delete(chain.files, probeName)
	return u.To.Delete(ctx, name)
}

// readBack verifies the successors that have no known problem. It returns errSuccessorDamaged if it finds damage.
func (u *Upload) readBack(ctx context.Context, successors backupdir.Catalog) error {
	intact := successors.Where(func(entry backupdir.Entry) bool { return entry.Problem == nil })
	findings, err := u.To.verify(ctx, u.guest, intact, u.Progress)
	u.result.Notes = append(u.result.Notes, findings.Notes...)
	if len(findings.Damage) == 0 {
		return err
	}

	u.result.Damage = findings.Damage[0]
	u.NewChain = findings.Unmarked // without a mark, the next attempt would not see the damage
	return errSuccessorDamaged
}

// removable lists the files of a chain in the order of their removal. The manifests come first, the latest of them first, so
// that every backup that is listed is complete. The claims come last. It leaves out files that no chain can have.
func (c Chain) removable() []string {
	var manifests, rest, claims []string
	for _, name := range c.names() {
		id := backupdir.IDOf(wholeName(name))
		switch {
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

package restore

import (
	"cmp"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
)

// history tells which guests existed, from the list of guests in each manifest.
type history struct {
	lists []census // the latest first
	// recoveries are the times at which restores have brought the present guests to this cluster. A later list lacks the
	// guests that still await their restore.
	recoveries []time.Time
	now        time.Time
}

// census is a backup that lists the guests of its cluster.
type census struct {
	backupdir.Entry
	first time.Time // of its own guest; see saved
}

func historyOf(all []saved, recoveries []time.Time, now time.Time) history {
	h := history{recoveries: recoveries, now: now}
	for _, g := range all {
		for _, e := range g.inTime {
			if len(e.Cluster.Hosts) > 0 && !h.misdated(e) {
				h.lists = append(h.lists, census{e, g.first})
			}
		}
	}
	slices.SortFunc(h.lists, func(a, b census) int { return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(b.ID, a.ID)) })
	return h
}

// misdated reports whether the clock of a backup was clearly ahead.
func (h history) misdated(e backupdir.Entry) bool { return e.Created.Sub(h.now) > time.Minute }

// compare orders guests by the time of their backups. One that is misdated counts as the earlier.
func (h history) compare(a, b saved) int {
	rank := func(g saved) int {
		switch {
		case !g.Readable():
			return 0
		case h.misdated(g.Entry):
			return 1
		}
		return 2
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
}

func lists(e backupdir.Entry, uuid string) bool {
	_, found := slices.BinarySearch(e.Cluster.Guests, uuid)
	return found
}

// supersedes reports whether a list describes the cluster of an earlier backup at a later time.
func (h history) supersedes(later census, e backupdir.Entry) bool {
	at := e.Created
	if byID := backupdir.TimeOf(e.ID); byID.Sub(at) > time.Minute && byID.Before(h.now) { // its clock was behind
		at = byID
	}
	otherWriter := e.Writer != "" && later.Writer != "" && e.Writer != later.Writer
	// The guest of the later backup existed before, so its own cluster would have listed it.
	stranger := len(e.Cluster.Hosts) > 0 && later.first.Before(at.Add(-time.Second)) && !lists(e, later.UUID)
	recovering := slices.ContainsFunc(h.recoveries, func(t time.Time) bool { return !e.Created.After(t) && later.Created.After(t) })
	isSameCluster := slices.Contains(later.Cluster.Hosts, e.Host) && !otherWriter && !stranger
	return isSameCluster && !later.Created.Before(at) && !recovering
}

// deleted reports whether the latest list of a guest's cluster lacks it.
func (h history) deleted(g saved) bool {
	last, found := g.inTime.Where(backupdir.Entry.Readable).Find("")
	if !found {
		return false
	}
	i := slices.IndexFunc(h.lists, func(c census) bool { return c.Created.After(last.Created) && h.supersedes(c, last) })
	return i >= 0 && !lists(h.lists[i].Entry, g.UUID)
}

// tookName reports whether the backup of a later guest shows its cluster without an earlier guest of that name. The later one
// may have still older backups, because a restore can bring back a deleted guest.
func (h history) tookName(later, earlier saved) bool {
	otherWriter := earlier.Writer != "" && later.Writer != "" && earlier.Writer != later.Writer
	sameCluster := slices.Contains(later.Cluster.Hosts, earlier.Host) && !otherWriter
	return sameCluster && !h.misdated(earlier.Entry) && !lists(later.Entry, earlier.UUID)
}

// final returns the lists that no other supersedes.
func (h history) final() (all []census) {
	for _, c := range h.lists {
		if !slices.ContainsFunc(all, func(later census) bool { return h.supersedes(later, c.Entry) }) {
			all = append(all, c)
		}
	}
	return all
}

// existed reports whether a guest was there in the end.
func (h history) existed(uuid string) bool {
	return slices.ContainsFunc(h.final(), func(c census) bool { return lists(c.Entry, uuid) })
}

// withoutBackup returns the guests that existed, apart from some known ones.
func (h history) withoutBackup(known []saved) (all []saved) {
	seen := map[string]bool{}
	for _, g := range known {
		seen[g.UUID] = true
	}
	for _, c := range h.final() {
		for _, uuid := range c.Cluster.Guests {
			if !seen[uuid] {
				seen[uuid] = true
				all = append(all, newSaved(cmp.Or(c.Cluster.Names[uuid], uuid), uuid))
			}
		}
	}
	return all
}

// policies returns those in the latest backup that has recorded them.
func (h history) policies(all []saved) []api.BackupPolicy {
	var latest saved
	for _, g := range all {
		e, found := g.inTime.Where(func(e backupdir.Entry) bool { return e.Readable() && !e.Cluster.PoliciesUnknown }).Find("")
		if found && h.compare(saved{Entry: e}, latest) > 0 {
			latest.Entry = e
		}
	}
	return latest.Cluster.Policies
}

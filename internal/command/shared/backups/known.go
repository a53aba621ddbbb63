package backups

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/userfiles"
	"virtlvm/internal/config/parse"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/peer/hosts"
)

// listingTimeout keeps a directory that hangs from delaying an answer beyond the patience of the host that has asked.
const listingTimeout = 8 * time.Second

// callKnown asks a host for the directories that it would search, and for what it finds there.
var callKnown = api.PeerCall[userfiles.BackupQuery, []knownBackups]{Path: "/v1/peer/backup/known", MaxBody: api.MaxSmallRequest}

// knownBackups describes one directory of a host.
type knownBackups struct {
	Dir string `json:"dir"`
	// IDs are those of the backups, by the UUID of their guest.
	IDs map[string][]string `json:"ids,omitempty"`
	// Problem is why the host cannot read the directory.
	Problem string `json:"problem,omitempty"`

	host string
	// isRecalled is set if the host has not answered, and its profile names the directory.
	isRecalled bool
}

// listKnown answers callKnown.
func listKnown(ctx context.Context, d deps.Deps, q userfiles.BackupQuery) ([]knownBackups, error) {
	known, err := knownDirs(ctx, d, q.Guest)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, listingTimeout)
	defer cancel()
	return env.Map(slices.Sorted(maps.Keys(known)), func(dir string) knownBackups {
		ids, err := listIDs(ctx, d, dir, known[dir].mount, q)
		if err != nil {
			return knownBackups{Dir: dir, Problem: err.Error()}
		}
		return knownBackups{Dir: dir, IDs: ids}
	}), nil
}

// listIDs returns knownBackups.IDs.
func listIDs(ctx context.Context, d deps.Deps, dir, mount string, q userfiles.BackupQuery) (map[string][]string, error) {
	found, err := searchMounted(ctx, d, dir, mount, q)
	if err != nil {
		return nil, err
	}
	byGuest := map[string][]string{}
	for _, repo := range found.All() {
		ids, err := repo.IDs(ctx)
		if err != nil {
			return nil, err
		}
		byGuest[repo.UUID] = append(byGuest[repo.UUID], ids...)
	}
	return byGuest, nil
}

// askOthers returns the directories of the other hosts. The profile of a host that does not answer stands in for it. The error names
// those that have none.
func askOthers(ctx context.Context, d deps.Deps, q userfiles.BackupQuery) (all []knownBackups, silent error) {
	answers, missing := hosts.Ask(ctx, hosts.Others(ctx, d.Engine, d.Host), d.Peers, callKnown, nil, q)
	for _, answer := range answers {
		for _, one := range answer.Value {
			one.host = answer.Host
			all = append(all, one)
		}
	}
	var reasons []string
	for _, m := range missing {
		kept, _ := profile.In(d.Dirs.State).Profile(m.Host)
		if !kept.Has(profile.PartBackupDirs) {
			reasons = append(reasons, fmt.Sprintf("%s may know a later backup, and cannot be asked: %v", m.Host, m.Err))
			continue
		}
		for _, dir := range kept.BackupDirs {
			all = append(all, knownBackups{Dir: dir, host: m.Host, isRecalled: true})
		}
		where := strings.Join(append(kept.BackupDirs, "the directory of a policy"), " or ")
		api.Warn(ctx, api.WarnNotChecked, m.Host, "%s cannot be asked, and may have a later backup in %s, unless the hosts share it",
			m.Host, where)
	}
	if len(reasons) == 0 {
		return all, nil
	}
	return all, api.Errorf(api.KindUnreachable, "%s; specify the directory with --dir", strings.Join(reasons, "; "))
}

// distant is a backup that another host has, and that a search on this one has not found.
type distant struct{ host, dir, uuid, id string }

// beyond returns the backups of the other hosts that a search lacks.
func beyond(ctx context.Context, others []knownBackups, searched []Found) (all []distant) {
	if len(others) == 0 {
		return nil
	}
	seen := map[string]bool{}
	for _, found := range searched {
		for _, repo := range found.All() {
			ids, err := repo.IDs(ctx)
			tolerate.Log(ctx, "list the backups", err) // the command fails for that
			for _, id := range ids {
				seen[id] = true
			}
		}
	}
	for _, other := range others {
		for _, uuid := range slices.Sorted(maps.Keys(other.IDs)) {
			for _, id := range other.IDs[uuid] {
				if !seen[id] {
					all = append(all, distant{other.host, other.Dir, uuid, id})
				}
			}
		}
	}
	return all
}

// outranking returns the latest of some distant backups that a request would select in place of the one with an ID, which may be
// empty. uuid is that of the guest, if known.
func outranking(all []distant, a Request, period *parse.Period, uuid, id string) (best distant, found bool) {
	for _, other := range all {
		isBetter := other.id > max(id, best.id) && (uuid == "" || other.uuid == uuid)
		switch {
		case period != nil:
			isBetter = isBetter && !backupdir.TimeOf(other.id).After(period.End)
		case a.Backup != "":
			isBetter = id == "" && other.id == a.Backup
		}
		if isBetter {
			best = other
		}
	}
	return best, best.id != ""
}

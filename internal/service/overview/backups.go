package overview

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/peer/hosts"
)

type backupsQuery struct {
	UUID string `json:"uuid,omitempty"`
	By   string `json:"by"`
	// Shared are the directories that the caller reads itself.
	Shared []string `json:"shared,omitempty"`
	// All asks for more than the latest backup of each guest. Release 0.6.0 ignores it, and its answer then proves less.
	All bool `json:"all,omitempty"`
}

// Backups answers api.RouteBackups. This host reads dir and the directories of the policies, and every host reads
// those of its manual backups. A backup that several hosts see is listed for the first.
func (c *Cluster) Backups(ctx context.Context, uuid, dir, by string) []api.BackupDirectory {
	return c.backups(ctx, backupsQuery{UUID: uuid, By: by}, dir)
}

// AllBackups is Backups with every backup of each guest. It reads as root, so that a proof is the same for every caller.
func (c *Cluster) AllBackups(ctx context.Context, uuid string) []api.BackupDirectory {
	return c.backups(ctx, backupsQuery{UUID: uuid, By: command.UserCause(0, ""), All: true}, "")
}

func (c *Cluster) backups(ctx context.Context, q backupsQuery, dir string) []api.BackupDirectory {
	ctx = view.Ensure(ctx)
	all := []api.BackupDirectory{}
	stored, err := c.Policies.Read(ctx)
	if err != nil {
		all = append(all, api.BackupDirectory{Host: c.Host, Problem: problem(err)})
	}
	for _, p := range stored.Policies {
		q.Shared = append(q.Shared, p.Dir)
	}
	q.Shared = slices.Compact(slices.Sorted(slices.Values(q.Shared)))
	if all = append(all, c.read(ctx, q, q.Shared)...); dir != "" && !slices.Contains(q.Shared, dir) {
		all = append(all, c.read(ctx, q, []string{dir})...)
	}
	answers, missing := hosts.Ask(ctx, c.liveHosts(ctx), c.Peers, callBackups, c.localBackups, q)
	all = append(all, slices.Concat(answers.Values()...)...)
	for _, m := range missing {
		all = append(all, api.BackupDirectory{Host: m.Host, Problem: problem(m.Err)})
	}
	listed := map[[3]string]bool{}
	for i, d := range all {
		all[i].Backups = []api.Backup{}
		for _, b := range d.Backups {
			if key := [3]string{d.Dir, cmp.Or(b.UUID, b.Guest), b.ID}; !listed[key] {
				listed[key], all[i].Backups = true, append(all[i].Backups, b)
			}
		}
	}
	return all
}

func (c *Cluster) localBackups(ctx context.Context, _ string, q backupsQuery) ([]api.BackupDirectory, error) {
	dirs, err := c.RecentBackupDirs.List()
	dirs = slices.DeleteFunc(dirs, func(dir string) bool {
		if slices.Contains(q.Shared, dir) {
			return true
		}
		_, err := c.Files.List(ctx, dir)
		return api.KindOf(err) == api.KindNotFound // such as a removed USB disk
	})
	return c.read(ctx, q, dirs), err
}

func (c *Cluster) read(ctx context.Context, q backupsQuery, dirs []string) []api.BackupDirectory {
	browse := c.Browse
	if q.All {
		browse = c.BrowseAll
	}
	return env.Map(dirs, func(dir string) api.BackupDirectory {
		backups, err := browse(command.WithCause(ctx, q.By), dir, q.UUID)
		return api.BackupDirectory{Host: c.Host, Dir: dir, Backups: backups, Problem: problem(err)}
	})
}

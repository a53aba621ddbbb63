package policies

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/libvirt/domain"
)

// excluder implements backup.exclude.
type excluder struct {
	editor[api.BackupExcludeArgs, excludePlan]
}

type excludePlan struct {
	api.BackupExcludeResult
	UUID string `json:"uuid"`
	Host string `json:"host"`
}

func (p excludePlan) apply(d policy.Document) error {
	g := d.Guests[p.UUID]
	g.Name, g.Host, g.Excluded = p.Guest, cmp.Or(g.Host, p.Host), p.Excluded
	d.Put(p.UUID, g)
	return nil
}

func (p excludePlan) summary() string {
	return fmt.Sprintf("backups of guest %s leave out %s", p.Guest, cmp.Or(strings.Join(p.Excluded, ", "), "no disk"))
}

func (p excludePlan) result() any { return p.BackupExcludeResult }

// Place implements deps.Command.
func (k excluder) Place(ctx context.Context, a api.BackupExcludeArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

// Plan implements deps.Command.
func (k excluder) Plan(ctx context.Context, a api.BackupExcludeArgs) (command.Plan, error) {
	if len(a.Disks) == 0 {
		return command.Plan{}, deps.BadRequest("specify the target of a disk, such as vdb")
	}
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err := cmp.Or(err, g.CheckHere()); err != nil {
		return command.Plan{}, err
	}
	dom, _, err := k.Local().Find(a.Guest)
	d, unread := k.Policies().Read(ctx)
	if err := cmp.Or(err, unread); err != nil {
		return command.Plan{}, err
	}
	excluded := d.Guests[g.UUID].Excluded
	for _, target := range a.Disks {
		if !slices.Contains(excluded, target) && !g.HasTarget(target) && !slices.ContainsFunc(dom.Drives, func(d domain.Drive) bool { return d.Target == target }) {
			return command.Plan{}, deps.NoDisk(a.Guest, target)
		}
	}
	if excluded = slices.DeleteFunc(excluded, func(target string) bool { return slices.Contains(a.Disks, target) }); !a.Undo {
		excluded = append(excluded, a.Disks...)
	}
	slices.Sort(excluded)
	return encode(excludePlan{api.BackupExcludeResult{Guest: g.Name, Excluded: slices.Compact(excluded)}, g.UUID, k.Host}, g.Name)
}

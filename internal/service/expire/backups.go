package expire

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
)

// purgeTime is what the hosts have to remove the definition of a deleted guest, before one means that the guest is back.
const purgeTime = 10 * time.Minute

// Backups finds the backups of deleted guests that their policies no longer keep.
type Backups struct {
	Host      string
	Store     policy.Store
	LiveHosts func(context.Context) ([]string, error)
	// Defines reports whether this host has a definition of a guest, other than one that it is about to remove.
	Defines func(uuid string) (bool, error)
	// Cancel withdraws the record of a deletion.
	Cancel func(ctx context.Context, uuid string)
	// Commands returns the unfinished commands of all hosts, among others.
	Commands func(context.Context) []api.HostCommands
}

// Find is a Source. It also withdraws the record of a guest that virsh or an earlier release has brought back.
func (b Backups) Find(ctx context.Context, now time.Time) (all []Item, _ error) {
	stored, err := b.Store.ReadIfListed(ctx)
	if err != nil || len(stored.Deleted) == 0 {
		return nil, err
	}
	live, err := b.LiveHosts(ctx)
	tolerate.Log(ctx, "list the hosts", err) // this host's turn then comes earlier

	for _, uuid := range slices.Sorted(maps.Keys(stored.Deleted)) {
		deletion := stored.Deleted[uuid]
		isBack, err := b.Defines(uuid)
		if err != nil {
			return nil, err
		}
		if isBack && now.Sub(deletion.At).Abs() > purgeTime {
			b.Cancel(ctx, uuid)
			continue
		}
		for _, place := range slices.Sorted(maps.Keys(deletion.Places)) {
			if item, isDue := b.item(stored, uuid, place, now); isDue {
				item.rank = rankOf(b.Host, live, uuid)
				all = append(all, item)
			}
		}
	}
	return all, nil
}

// item returns the deletion in one place, if the time of a policy has passed whose backups have yet to expire there.
func (b Backups) item(stored policy.Document, uuid, place string, now time.Time) (_ Item, isDue bool) {
	deletion := stored.Deleted[uuid]
	for _, name := range slices.Sorted(maps.Keys(stored.Policies)) {
		p := stored.Policies[name]
		ends := deletion.EndOf(p, place)
		if ends.IsZero() || ends.After(now) || slices.Contains(deletion.Places[place], name) {
			continue
		}
		args := api.BackupDeleteArgs{Guest: uuid, Dir: place, Expired: true}
		if place != p.Dir {
			args.Dir = ""
			args.Remote = place
		}
		return Item{
			key:      fmt.Sprintf("the backups of the deleted guest %s (%s) in %s", deletion.Name, uuid, place),
			began:    deletion.At,
			ends:     ends,
			request:  command.NewRequest(api.KindBackupDelete, b.Host, args),
			obstacle: b.checkNoReader,
			overdue:  *alarm.ExpiredBackups.Raise(alarm.About{Guest: deletion.Name, Objects: []string{place}}),
		}, true
	}
	return Item{}, false
}

// checkNoReader waits for every command that restores a backup. A remote has no lock that such a command could take, and a restore
// may be bringing the guest back.
func (b Backups) checkNoReader(ctx context.Context) error {
	readers := []string{api.KindBackupRestore, api.KindClusterRestore, api.KindBackupTest}
	for _, host := range b.Commands(ctx) {
		if host.Problem != "" {
			return fmt.Errorf("cannot determine whether %s is restoring a backup: %s", host.Host, host.Problem)
		}
		for _, c := range host.Commands {
			if c.Finished.IsZero() && slices.Contains(readers, c.Kind) {
				return fmt.Errorf("command %d on %s (%s) may be reading them; wait for it", c.ID, host.Host, c.Kind)
			}
		}
	}
	return nil
}

package node

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/calendar"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	backupcreate "virtlvm/internal/command/backup/create"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/service/autobackup"
)

// Backups returns the scheduler of the backup policies.
func (n *Node) Backups() *autobackup.Scheduler { return n.backups.Load() }

// BackupSpace returns what measures the directories of the policies.
func (n *Node) BackupSpace() *autobackup.Space { return n.space.Load() }

func (n *Node) measureBackups(ctx context.Context) time.Duration {
	n.BackupSpace().Pass(ctx)
	return autobackup.SpacePause
}

// RenewBackups creates the scheduler. A simulation calls it again instead of a restart.
func (n *Node) RenewBackups() {
	d, clock := n.Deps(), *n.Engine.Env
	clock.Now = d.Now // that of the backups
	n.space.Store(&autobackup.Space{
		Now: d.Now, Health: n.Engine.Health, Store: d.Policies(),
		Measure: func(ctx context.Context, p backups.Place, stored policy.Document) (api.DirectorySpace, []api.Backup, error) {
			return p.Measure(ctx, d, stored)
		},
	})
	n.backups.Store(autobackup.New(autobackup.Options{
		Env: &clock, Health: n.Engine.Health, Store: d.Policies(), Calendar: &calendar.Calendar{Runner: d.Files.Runner()},
		Commands: n.Commands(), Lookup: d.Lookup(), Guests: n.ClusterGuests, Named: n.briefGuests, Track: d.BackupStore().TrackPolicies,
		Backups: func(ctx context.Context, uuid string) []api.BackupDirectory {
			return n.Overview().AllBackups(ctx, uuid)
		},
		InterruptOperators: func(ctx context.Context, guest string) {
			backupcreate.Yield(ctx, d, backupcreate.Claim{Guest: guest, For: "its scheduled backup", Operators: true})
		},
		Clock: d.Clock,
		Sharing: &autobackup.Sharing{
			Now:          d.Now,
			Prove:        func(ctx context.Context, p backups.Place) map[string]error { return p.Prove(ctx, d).ByHost() },
			RemotePlaces: func(ctx context.Context, p api.BackupPolicy) []backups.Place { return backups.RemotePlaces(ctx, d, p) },
		},
		CheckDirectory: func(ctx context.Context, p api.BackupPolicy) error {
			_, _, err := d.BackupRoots().BackupMount(command.WithRoot(ctx, true), p.Dir, p.Mount) // only root sets a policy
			return err
		},
	}))
}

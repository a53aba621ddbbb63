// Package backupstore knows where the cluster keeps its backups: the directories of the policies, and the remotes.
package backupstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/san/lvm"
)

// Store changes and checks what the document of the policies says about directories and remotes.
type Store struct {
	Policies policy.Store
	Remotes  Remotes
	Dirs     PolicyDirs
	Engine   interface {
		Groups(ctx context.Context) ([]lvm.VG, error)
	}
	OpenVGs func(context.Context) ([]string, error)
}

// UpdatePolicies changes the document for the command with a key. The error is record.ErrNoPlace if no VG can store it.
func (s Store) UpdatePolicies(ctx context.Context, key string, change func(policy.Document)) (policy.Document, error) {
	store := s.Policies
	store.Wait = time.Minute
	vgs, noVG := s.OpenVGs(ctx) // the record may exist regardless
	changed := false
	stored, err := store.Update(ctx, activation.Owner{Key: key}, vgs, func(stored policy.Document) error {
		change(stored)
		changed = true
		return nil
	})
	if err == nil && !changed {
		return stored, fmt.Errorf("%w: %w", record.ErrNoPlace, noVG)
	}
	return stored, err
}

// IdentityOf returns what the cluster expects at the path of a remote.
func IdentityOf(stored policy.Document, remote string) offsite.Identity {
	known := stored.Remotes[remote]
	return offsite.Identity{Cluster: known.Cluster, IDs: known.IDs, Used: len(stored.CopiedTo(remote)) > 0}
}

// CheckRemote returns why this host cannot read a remote, or sees another than the cluster expects.
func (s Store) CheckRemote(ctx context.Context, name string) error {
	stored, err := s.Policies.Read(ctx)
	if err != nil {
		return err
	}
	return s.Remotes.Try(ctx, name, func(ctx context.Context, remote rclone.Remote) error {
		return offsite.With(ctx, remote, func(r offsite.Remote) error { return r.Check(ctx, IdentityOf(stored, r.Path)) })
	})
}

// IdentifyRemote returns what the cluster expects at a path. At the first use, that becomes the remote that this host sees.
func (s Store) IdentifyRemote(ctx context.Context, key, remote string) (offsite.Identity, error) {
	stored, err := s.Policies.Read(ctx)
	known := IdentityOf(stored, remote)
	if err != nil || len(known.IDs) > 0 {
		return known, err
	}
	id, err := s.Remotes.Identify(ctx, remote, &known)
	if err != nil {
		return known, err
	}
	stored, err = s.UpdatePolicies(ctx, key, func(stored policy.Document) {
		if len(stored.Remotes[remote].IDs) == 0 { // another host may have been first
			stored.Accept(remote, id, offsite.NewID())
		}
	})
	if errors.Is(err, record.ErrNoPlace) {
		api.Warn(ctx, api.WarnNotChecked, "", "the identity of %s is not recorded: %v", remote, err)
		return known, nil
	}
	return IdentityOf(stored, remote), err
}

package guestcheck

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/peer/hosts"
)

// NamingTag returns the tag with which a new volume claims a name. A tag cannot contain every character of a name.
func NamingTag(name string) string {
	sum := sha256.Sum256([]byte(name))
	return model.TagNaming + hex.EncodeToString(sum[:16])
}

// claims are the volumes that claim one name, by the key of their command. They need not be locked.
type claims map[string]model.Volume

func claimsOf(all []model.Volume, name string) claims {
	tag := NamingTag(name)
	found := claims{}
	for _, v := range all {
		if !v.HasTag(tag) {
			continue
		}
		if key, isCreated := v.HasTagOf(model.TagCommand); isCreated && v.HasTag(model.TagIncomplete+key) {
			found[key] = v
		}
	}
	return found
}

// CheckUnclaimed fails if another command has claimed a name. The error is of kind unknown if the caller must wait for that command.
func (n Names) CheckUnclaimed(ctx context.Context, w activation.Owner, name string) error {
	all, err := n.Engine.ManagedVolumes(ctx)
	if kind.IsTransient(ctx, err) {
		return err
	}
	if err != nil { // a damaged VG must not prevent a restore
		api.Warn(ctx, api.WarnNotChecked, "", "simultaneous commands may have taken the same name: %v", err)
		return nil
	}

	found := claimsOf(all, name)
	_, hasClaim := found[w.Key]
	delete(found, w.Key)
	var awaited error
	for key, v := range found {
		err := n.Engine.Free(ctx, w, v, model.RoleWritable)
		isLocked := record.Locked(err)
		if err != nil && !isLocked {
			return refuse.Undetermined("cannot determine whether command %s still creates a guest named %s: %v", key, name, err)
		}
		if !isLocked { // its command has ended
			continue
		}
		if !hasClaim || key < w.Key {
			return refuse.InUse("another guest named %s is being created with the volume %s; specify an unused name", name, v.Name())
		}
		awaited = refuse.Undetermined("waiting for command %s, which also creates a guest named %s", key, name)
	}
	return awaited
}

// claimSuffices reports whether a command has claimed a name, every rival will see that, and nobody has the lock. In doubt, it is false.
func (n Names) claimSuffices(ctx context.Context, w activation.Owner, name string) bool {
	all, err := n.Engine.ManagedVolumes(ctx)
	own, hasClaim := claimsOf(all, name)[w.Key]
	if err != nil || !hasClaim {
		return false
	}
	mayBeTheLock := func(v model.Volume) bool {
		return v.HasTag(model.TagRecord+model.ClusterRecord) && n.Engine.Free(ctx, w, v, model.RoleWritable) != nil
	}
	return !slices.ContainsFunc(all, mayBeTheLock) && n.allHostsSee(ctx, own)
}

// allHostsSee reports whether all hosts have the VG of a claim, and a release that knows claims. Release 0.6.0 knows only the lock.
func (n Names) allHostsSee(ctx context.Context, claim model.Volume) bool {
	others := hosts.Others(ctx, n.Engine, n.Host)
	byHost, err := n.Engine.Hosts(ctx)
	lacksVG := func(host string) bool {
		member, isListed := byHost[host][claim.VG]
		return !isListed || member.State != model.HostLive
	}
	if err != nil || slices.ContainsFunc(others.Names, lacksVG) {
		return false
	}

	areCurrent, missing := hosts.Ask(ctx, others, n.Peers, api.CallFeature, nil, api.FeatureHostFailures)
	mayBePrevious := func(host string) bool {
		_, hasProfile := n.Profiles.Profile(host) // release 0.6.0 publishes none
		return !hasProfile
	}
	return !slices.Contains(areCurrent.Values(), false) && !slices.ContainsFunc(missing.Hosts(), mayBePrevious)
}

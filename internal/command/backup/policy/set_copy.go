package policy

import (
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/refuse"
)

// maxChainDays is the largest value of --chain-days.
const maxChainDays = 3650

// planCopy applies the arguments for the off-site copy.
func (k setter) planCopy(ctx context.Context, p *setPlan, a api.BackupPolicySetArgs, stored policy.Document) error {
	if a.CopyBandwidth != nil {
		p.New.CopyBandwidth = *a.CopyBandwidth
	}
	if a.ChainDays != nil {
		p.New.ChainDays = *a.ChainDays
		if p.New.ChainDays < 1 || p.New.ChainDays > maxChainDays {
			return refuse.BadRequest("invalid age of %d days for a chain; specify 1 to %d", p.New.ChainDays, maxChainDays)
		}
	}

	namesRemote := a.CopyTo != nil && *a.CopyTo != ""
	keepsRemote := a.CopyTo == nil && p.New.CopyTo != ""
	testsRemote := a.TestRemote != "" && p.New.TestRemote != ""
	switch {
	case testsRemote && !namesRemote && !keepsRemote:
		return refuse.BadRequest("policy %s has no off-site copy to test; specify --copy-to", a.Name)
	case a.Unencrypted && !namesRemote:
		return refuse.BadRequest("--unencrypted applies to a remote; specify that with --copy-to")
	case a.CopyTo == nil:
		tunesCopy := a.CopyBandwidth != nil || a.ChainDays != nil
		if tunesCopy && p.New.CopyTo == "" {
			return refuse.BadRequest("policy %s has no off-site copy; specify --copy-to", a.Name)
		}
	case *a.CopyTo == "":
		p.New.PolicyCopy = api.PolicyCopy{}
		warnCopiesEnd(ctx, stored, p.Old)
	default:
		if err := k.planRemote(ctx, p, a, stored); err != nil {
			return err
		}
	}

	if err := checkRemoteNotShared(stored, a.Name, p.New); err != nil {
		return err
	}
	return refuse.InvalidBandwidth(p.New.CopyBandwidth)
}

// checkResumedCopy keeps a restored policy from uploading to the remote of the previous cluster, unless the request names that.
func checkResumedCopy(old api.BackupPolicy, a api.BackupPolicySetArgs, stored policy.Document) error {
	resumes := old.Resume != nil && (a.Resume || a.Schedule != "")
	isForeign := old.CopyTo != "" && len(stored.Remotes[old.CopyTo].IDs) == 0
	if !resumes || !isForeign || a.CopyTo != nil {
		return nil
	}
	return refuse.BadRequest("policy %s would upload to %s, which has the backups of the previous cluster; "+
		"add --copy-to '' in a drill, or --copy-to %s if this cluster replaces that one", old.Name, old.CopyTo, api.Quote(old.CopyTo))
}

// warnCopiesEnd says what becomes of the off-site copies of a policy that stops making them.
func warnCopiesEnd(ctx context.Context, stored policy.Document, old api.BackupPolicy) {
	if old.CopyTo == "" {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(stored.Policies)) {
		if name != old.Name && stored.Policies[name].CopyTo == old.CopyTo {
			api.Warn(ctx, api.WarnProtection, "", "it no longer copies to %s; for the guests of policy %s, the copies there still expire",
				old.CopyTo, name)
			return
		}
	}
	api.Warn(ctx, api.WarnProtection, "", "its backups are no longer copied to %s, and their copies there no longer expire, "+
		"unless a policy named %s uses that remote again", old.CopyTo, old.Name)
}

// checkRemoteNotShared fails if another policy than the named one copies another directory to the path of the wanted policy.
func checkRemoteNotShared(stored policy.Document, name string, wanted api.BackupPolicy) error {
	if wanted.CopyTo == "" {
		return nil
	}
	for _, other := range stored.Policies {
		sharesRemote := other.Name != name && other.CopyTo == wanted.CopyTo
		if sharesRemote && other.Dir != wanted.Dir {
			return refuse.BadRequest("policy %s copies the directory %s to %s; specify another path in the remote",
				other.Name, other.Dir, wanted.CopyTo)
		}
	}
	return nil
}

// planRemote accepts a remote that is down, because uploads wait for it.
func (k setter) planRemote(ctx context.Context, p *setPlan, a api.BackupPolicySetArgs, stored policy.Document) error {
	remote, err := k.Remotes().Open(ctx, *a.CopyTo)
	if err != nil {
		return err
	}
	if strings.HasPrefix(remote.Path+"/", p.New.Dir+"/") {
		return refuse.BadRequest("%s is in the backup directory itself; specify another remote", remote.Path)
	}

	exposes, err := k.Remotes().Exposes(remote.Path)
	if err != nil {
		return err
	}
	wasAllowed := remote.Path == p.Old.CopyTo && !p.Old.CopyPrivate
	if exposes && !a.Unencrypted && !wasAllowed {
		return backupstore.InClear(remote.Path, "add --unencrypted")
	}

	p.New.CopyTo = remote.Path
	p.New.CopyPrivate = !exposes
	if err := k.requireShared(ctx, backups.RemotePlaces(ctx, k.Deps, p.New)...); err != nil {
		return err
	}
	if p.New.CopyTo != p.Old.CopyTo {
		p.New.CopySince = k.Now().UTC()
	}

	k.Remotes().WarnUnencrypted(ctx, remote.Path)
	if p.Old.Resume != nil {
		api.Warn(ctx, api.WarnOther, "", "the chains of the previous cluster in %s do not expire; if that cluster is gone for good, run %s",
			remote.Path, api.Advise("virtlvm backup remote accept %s --take-over", remote.Path))
	}

	problem := k.BackupStore().CheckRemote(ctx, remote.Path)
	if api.KindOf(problem) == api.KindUnsupported {
		return problem
	}
	if problem != nil {
		api.Warn(ctx, api.WarnProtection, k.Host, "uploads on %s will fail: %v", k.Host, problem)
	} else {
		p.Identify = len(stored.Remotes[remote.Path].IDs) == 0
	}
	backups.TryElsewhere(ctx, k.Deps, remote.Path)
	return nil
}

// finish identifies a new remote as this host sees it, before any other uploads to it.
func (k setter) finish(ctx context.Context, r *kind.Run[setPlan]) error {
	if r.Plan.Identify {
		k.identify(ctx, r.Key, r.Plan.New.CopyTo)
	}
	return k.Store(ctx, r)
}

func (k setter) identify(ctx context.Context, key, remote string) {
	if _, err := k.BackupStore().IdentifyRemote(ctx, key, remote); err != nil {
		api.Warn(ctx, api.WarnProtection, k.Host, "uploads on %s will fail: %v", k.Host, err)
		return
	}
	backups.TryElsewhere(ctx, k.Deps, remote)
}

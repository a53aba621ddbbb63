package policy

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/deps"
)

// planCopy applies the arguments for the off-site copy.
func (k setter) planCopy(ctx context.Context, p *setPlan, a api.BackupPolicySetArgs, d policy.Document) error {
	c := &p.New.PolicyCopy
	c.CopyBandwidth, c.ChainDays = *cmp.Or(a.CopyBandwidth, &c.CopyBandwidth), *cmp.Or(a.ChainDays, &c.ChainDays)
	switch {
	case a.ChainDays != nil && (c.ChainDays < 1 || c.ChainDays > 3650):
		return deps.BadRequest("invalid age of %d days for a chain; specify 1 to 3650", c.ChainDays)
	case a.CopyTo != nil && *a.CopyTo == "":
		if *c = (api.PolicyCopy{}); p.Old.CopyTo != "" {
			api.Warn(ctx, api.WarnProtection, "", "its backups are no longer copied to %s, and the copies there no longer expire", p.Old.CopyTo)
		}
	case a.CopyTo != nil:
		if err := k.planRemote(ctx, p, *a.CopyTo, d); err != nil {
			return err
		}
	case c.CopyTo == "" && (a.CopyBandwidth != nil || a.ChainDays != nil):
		return deps.BadRequest("policy %s has no off-site copy; specify --copy-to", a.Name)
	}
	for _, other := range d.Policies {
		if c.CopyTo != "" && other.Name != a.Name && other.CopyTo == c.CopyTo && other.Dir != p.New.Dir {
			return deps.BadRequest("policy %s copies the directory %s to %s; specify another path in the remote", other.Name, other.Dir, c.CopyTo)
		}
	}
	return deps.CheckBandwidth(c.CopyBandwidth)
}

// planRemote accepts a remote that is down, because uploads wait for it.
func (k setter) planRemote(ctx context.Context, p *setPlan, name string, d policy.Document) error {
	remote, err := k.Remotes().Open(ctx, name)
	if err != nil {
		return err
	}
	if strings.HasPrefix(remote.Path+"/", p.New.Dir+"/") {
		return deps.BadRequest("%s is in the backup directory itself; specify another remote", remote.Path)
	}
	if p.New.CopyTo = remote.Path; p.New.CopyTo != p.Old.CopyTo {
		p.New.CopySince = k.Now().UTC()
	}
	k.Remotes().WarnUnencrypted(ctx, remote.Path)
	if p.Old.Resume != nil {
		api.Warn(ctx, api.WarnOther, "", "the chains of the previous cluster in %s do not expire; if that cluster is gone for good, run "+
			"'virtlvm backup remote accept %[1]s --take-over'", remote.Path)
	}
	if err := k.CheckRemote(ctx, remote.Path); api.KindOf(err) == api.KindUnsupported {
		return err
	} else if err != nil {
		api.Warn(ctx, api.WarnProtection, k.Host, "uploads on %s will fail: %v", k.Host, err)
	} else {
		p.Identify = len(d.Remotes[remote.Path].IDs) == 0
	}
	backups.TryElsewhere(ctx, k.Deps, remote.Path)
	return nil
}

// Finish identifies a new remote as this host sees it, before any other uploads to it.
func (k setter) Finish(ctx context.Context, c command.Command, p setPlan, s command.Status) (command.Verdict, error) {
	if p.Identify {
		if _, err := k.IdentifyRemote(ctx, c.Key, p.New.CopyTo); err != nil {
			api.Warn(ctx, api.WarnProtection, k.Host, "uploads on %s will fail: %v", k.Host, err)
		} else {
			backups.TryElsewhere(ctx, k.Deps, p.New.CopyTo)
		}
	}
	return k.Editor.Finish(ctx, c, p, s)
}

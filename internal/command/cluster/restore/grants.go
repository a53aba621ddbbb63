package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/san/lvm"
)

// planGrants brings grants back only into a cluster that has lost its record. In any other, a missing grant may have been revoked.
func (p *planner) planGrants(ctx context.Context, inBackup backupdir.Access) {
	if len(inBackup.Grants) == 0 {
		return
	}
	if p.plan.Lost.Record {
		p.plan.Grants = inBackup.Grants
		return
	}
	groups, err := p.Engine.Groups(ctx)
	if err != nil {
		tolerate.Warn(ctx, "restore the grants", err)
		return
	}
	// A record without content is removed, so its absence from the same VG is no loss.
	if slices.ContainsFunc(groups, func(g lvm.VG) bool { return g.UUID == inBackup.VG }) {
		p.note("the grants stay as they are, because the cluster has not lost its record")
		return
	}
	if _, err := p.Records().Read(ctx, model.ClusterRecord, ""); errors.Is(err, record.ErrNone) {
		p.plan.Grants = inBackup.Grants
		return
	}
	restorer{Deps: p.Deps}.presentGrants(ctx, inBackup.Grants, "because the cluster has a new record already")
}

func hasGrantLike(grants []api.Grant, other api.Grant) bool {
	return slices.ContainsFunc(grants, func(g api.Grant) bool { return g.Group == other.Group && g.Tag == other.Tag })
}

// presentGrants returns those of some grants that are in effect. It warns of each whose group has no grant for the tag.
func (k restorer) presentGrants(ctx context.Context, wanted []api.Grant, whyNot string) (found []api.Grant) {
	if len(wanted) == 0 {
		return nil
	}
	present, err := access.Read(ctx, k.Records())
	if err != nil {
		tolerate.Warn(ctx, "compare the grants with those in the backups", err)
		return nil
	}
	for _, g := range wanted {
		if slices.Contains(present, g) {
			found = append(found, g)
		} else if !hasGrantLike(present, g) {
			api.Warn(ctx, api.WarnOther, "", "the grant of group %s on tag %s is not restored, %s; if it is still wanted, run %s",
				g.Group, g.Tag, whyNot, adviseGrant(g))
		}
	}
	return found
}

func adviseGrant(g api.Grant) any {
	if g.Role != api.RoleOperator {
		return api.Advise("virtlvm access grant %s --tag %s --role %s", g.Group, g.Tag, g.Role)
	}
	return api.Advise("virtlvm access grant %s --tag %s --role operator --max-snapshots %d", g.Group, g.Tag, g.MaxSnapshots)
}

func explainGrants(d *command.Description, grants []api.Grant) {
	for _, g := range grants {
		d.Change(command.Object{Name: fmt.Sprintf("grant of group %s on tag %s", g.Group, g.Tag)}, "role", "", g.Role)
	}
}

// addGrants stores the grants whose group has none for the tag.
func (k restorer) addGrants(ctx context.Context, key string, grants []api.Grant) error {
	if len(grants) == 0 {
		return nil
	}
	vgs, err := k.SharedVGs().OpenVGs(ctx)
	if err != nil {
		return err
	}
	return access.Update(ctx, k.Records(), key, vgs, func(present []api.Grant) []api.Grant {
		for _, g := range grants {
			if !hasGrantLike(present, g) {
				present = append(present, g)
			}
		}
		return present
	})
}

package restore

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/membership"
)

// definesNewGuest reports whether the restore brings a guest into the cluster. One that it merely replaces stays of its kind.
func (p plan) definesNewGuest() bool { return p.restoresGuest() && p.Current == "" }

func (k restorer) newGuest(p plan) membership.NewGuest {
	return membership.NewGuest{Deps: k.Deps, Name: p.Name, UUID: p.UUID, Hosts: p.applyTo(api.PlacementRules{}).Hosts}
}

// planCopy decides what a guest that is restored under another name inherits. tags and definition are those in the backup.
func (k restorer) planCopy(ctx context.Context, p *plan, m backupdir.Manifest, tags []string, definition []byte) error {
	withheld := membership.Withheld{Restart: m.HA != nil, Rules: m.Rules()}
	if len(membership.KeptHosts(m.Rules().Hosts, definition)) > 0 {
		withheld.KeptHosts = presentHosts(ctx, k.Deps, m)
	}
	if len(withheld.KeptHosts) > 0 {
		p.Rules = &api.PlacementRules{Hosts: withheld.KeptHosts}
	}
	if len(tags) > 0 {
		isBeside, err := k.originalMayExist(ctx, m)
		if err != nil {
			return err
		}
		if isBeside {
			withheld.Tags = tags
			p.GuestTags = &[]string{}
		}
	}
	p.NotInherited = withheld.List()
	return nil
}

// originalMayExist is false only if all hosts confirm that no guest has the identity or the name in a backup.
func (k restorer) originalMayExist(ctx context.Context, m backupdir.Manifest) (bool, error) {
	if k.Registry.Registered(m.UUID) || k.Registry.Registered(m.Guest) {
		return true, nil
	}
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{Name: m.Guest, UUID: m.UUID})
	return len(all.Copies) > 0 || len(all.Silent) > 0 || len(all.Down) > 0, err
}

// newGuestNotes tells, for a plan, whether a new guest is registered, and what it does not inherit.
func (k restorer) newGuestNotes(ctx context.Context, p plan) ([]string, error) {
	if !p.definesNewGuest() {
		return nil, nil
	}
	return k.newGuest(p).Notes(ctx, append(p.newNames(), p.keptNames()...), p.NotInherited)
}

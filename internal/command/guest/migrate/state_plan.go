package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/prereq"
)

// stateOf lists the state files that a guest has or would create.
func (k Migration) stateOf(guest *domain.Domain) []gueststate.Location {
	return slices.DeleteFunc(gueststate.Locations(guest, k.Resolver), func(l gueststate.Location) bool {
		if !l.Implicit {
			return false
		}
		_, err := os.Lstat(k.Resolver.Root + l.Path)
		return err != nil
	})
}

// copies reports whether virtlvm, rather than QEMU, has to copy a piece of state. QEMU transfers the NVRAM of a
// paused guest, but writes it to the file only if the guest is resumed.
func (p MigrationPlan) copies(l gueststate.Location) bool {
	return p.Offline || p.Paused && (p.Persistent || p.Defined) && l.Name == gueststate.NVRAM && !l.Implicit
}

// negotiate presents the needs to the destination and decides which state travels.
func (k Migration) negotiate(ctx context.Context, c *prereq.Collector, p *MigrationPlan, guest *domain.Domain) (rows []api.PlannedVolume, err error) {
	state, bundle, unreadable := k.stateOf(guest), gueststate.Bundle{}, map[string]error{}
	for _, l := range state {
		if !p.copies(l) {
			continue
		}
		// Shared state need not be readable, and is not with root_squash.
		bundle[l.Name], unreadable[l.Name] = gueststate.Capture(k.Resolver.Root + l.Path)
		if err := c.State(l, bundle[l.Name]); err != nil {
			return nil, err
		}
	}
	answer, outdated, err := k.present(ctx, p, c.Needs)
	if err != nil {
		return nil, err
	}
	p.Stateful = len(state) > 0 || len(guest.TPMs) > 0
	for _, l := range state {
		item := bundle[l.Name]
		row := api.PlannedVolume{Volume: l.Path, Guest: p.Guest, Disk: l.Name, Tier: api.TierFull, To: p.To}
		switch {
		case !p.copies(l), outdated && !p.Offline:
			warning := p.liveWarning(l)
			row.Reason, p.Warnings = "QEMU transfers this state with the guest's memory"+warning, p.Warnings+warning
		case slices.Contains(answer.Shared, l.Path):
			row.Tier, row.Reason = api.TierStays, "both hosts share this state"
		case unreadable[l.Name] != nil:
			return nil, unreadable[l.Name]
		case !item.Exists():
			row.Tier, row.Reason = api.TierStays, "the guest has not created this state yet"
			p.State = append(p.State, l)
		case outdated:
			return nil, fmt.Errorf("virtlvm on %s is too old to receive the %s state in %s; upgrade it first", p.To, l.Name, l.Path)
		default:
			row.Bytes, row.Reason = item.Size, "this state is copied and verified"
			p.State = append(p.State, l)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// liveWarning describes how state that QEMU has transferred can still be lost, or returns "".
func (p MigrationPlan) liveWarning(l gueststate.Location) string {
	switch {
	case l.Name == gueststate.TPM && !p.Persistent && !p.Defined && !l.Persistent:
		return fmt.Sprintf("; warning: the guest is not defined on %s, so libvirt deletes its current TPM state if it stops there, "+
			"and only a running virtlvmd keeps a copy", p.To)
	case p.copies(l):
		return fmt.Sprintf("; warning: the NVRAM file on %s is out of date until the guest is resumed", p.To)
	}
	return ""
}

// present has the destination check the needs. It is outdated if its release cannot do so.
func (k Migration) present(ctx context.Context, p *MigrationPlan, needs []prereq.Need) (a prereq.Answer, outdated bool, err error) {
	if len(needs) == 0 {
		return a, false, nil
	}
	switch a, err = prereq.Call.Do(ctx, k.Peers, p.To, prereq.Query{UUID: p.UUID, Needs: needs}); {
	case api.Outdated(err):
		return a, true, nil
	case len(a.Problems) > 0:
		err = errors.New("on " + p.To + ", " + strings.Join(a.Problems, "; also, "))
	}
	return a, false, err
}

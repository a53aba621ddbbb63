package migrate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/prereq"
)

// stateOf lists the state files that a guest has or would create. A file that the definition only implies counts unless it is
// known to be absent.
func (k Migration) stateOf(guest *domain.Domain) []gueststate.Location {
	return slices.DeleteFunc(gueststate.Locations(guest, k.Resolver), func(location gueststate.Location) bool {
		if !location.Implicit {
			return false
		}
		_, err := os.Lstat(k.Resolver.Root + location.Path)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// mustCopy reports whether virtlvm, rather than QEMU, has to copy a piece of state. QEMU transfers the NVRAM of a
// paused guest, but writes it to the file only if the guest is resumed.
func (p MigrationPlan) mustCopy(location gueststate.Location) bool {
	if p.Offline {
		return true
	}
	isNVRAMFile := location.Name == gueststate.NVRAM && !location.Implicit
	return p.Paused && p.endsUpDefined() && isNVRAMFile
}

// endsUpDefined reports whether the destination has a definition of the guest after the migration.
func (p MigrationPlan) endsUpDefined() bool { return p.Persistent || p.Defined }

// stateFindings is what both hosts have found out about the state that virtlvm has to copy.
type stateFindings struct {
	items      gueststate.Bundle // as they are on the source
	readErrors map[string]error  // by the name of the item
	shared     []string          // paths at which both hosts see the same state
	keepsTPM   bool              // the destination's hook has libvirt keep the TPM state of a transient guest
}

// negotiate presents the collected needs to the destination, together with those of the guest's state, and decides
// which state travels. It records that in the plan, and returns the rows for --plan.
func (k Migration) negotiate(
	ctx context.Context, collector *prereq.Collector, plan *MigrationPlan, guest *domain.Domain,
) ([]api.PlannedVolume, error) {
	locations := k.stateOf(guest)
	findings := stateFindings{items: gueststate.Bundle{}, readErrors: map[string]error{}}
	for _, location := range locations {
		if !plan.mustCopy(location) {
			continue
		}
		// An error matters only if the state is not shared. Shared state need not be readable, and is not with root_squash.
		item, readErr := gueststate.Capture(k.Resolver.Root + location.Path)
		findings.items[location.Name] = item
		findings.readErrors[location.Name] = readErr
		if err := collector.State(location, item); err != nil {
			return nil, err
		}
	}

	answer, err := k.presentNeeds(ctx, plan, collector.Needs)
	if err != nil {
		return nil, err
	}
	findings.shared = answer.Shared
	findings.keepsTPM = len(k.Engine.HoldsBy(plan.UUID)) > 0

	plan.Stateful = len(locations) > 0 || len(guest.TPMs) > 0
	var rows []api.PlannedVolume
	for _, location := range locations {
		row, err := planState(plan, location, findings)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// planState decides how one piece of state reaches the destination. It records that in the plan, and returns the row for --plan.
func planState(plan *MigrationPlan, location gueststate.Location, findings stateFindings) (api.PlannedVolume, error) {
	item := findings.items[location.Name]
	row := api.PlannedVolume{Volume: location.Path, Guest: plan.Guest, Disk: location.Name, Tier: api.TierFull, To: plan.To}

	switch {
	case !plan.mustCopy(location):
		warning := plan.liveWarning(location, findings)
		row.Reason = "QEMU transfers this state with the guest's memory" + warning
		plan.Warnings += warning

	case slices.Contains(findings.shared, location.Path):
		row.Tier = api.TierStays
		row.Reason = "both hosts share this state"

	case findings.readErrors[location.Name] != nil:
		return api.PlannedVolume{}, findings.readErrors[location.Name]

	case !item.Exists():
		row.Tier = api.TierStays
		row.Reason = "the guest has not created this state yet"
		plan.State = append(plan.State, location) // it is copied if it exists by then

	default:
		row.Bytes = item.Size
		row.Reason = "this state is copied and verified"
		plan.State = append(plan.State, location)
	}
	return row, nil
}

// liveWarning describes how state that QEMU has transferred can still be lost, or returns "".
func (p MigrationPlan) liveWarning(location gueststate.Location, findings stateFindings) string {
	deletedWithGuest := location.Name == gueststate.TPM && !location.Persistent && !findings.keepsTPM
	if deletedWithGuest && !p.endsUpDefined() {
		return fmt.Sprintf("; warning: the guest is not defined on %s, so libvirt deletes its current TPM state if it stops there, "+
			"and only a running virtlvmd keeps a copy", p.To)
	}
	if p.mustCopy(location) {
		return fmt.Sprintf("; warning: the NVRAM file on %s is out of date until the guest is resumed", p.To)
	}
	return ""
}

// presentNeeds has the destination check the needs.
func (k Migration) presentNeeds(ctx context.Context, plan *MigrationPlan, needs []prereq.Need) (prereq.Answer, error) {
	if len(needs) == 0 {
		return prereq.Answer{}, nil
	}

	answer, err := prereq.Call.Do(ctx, k.Peers, plan.To, prereq.Query{UUID: plan.UUID, Needs: needs})
	if len(answer.Problems) > 0 {
		return answer, errors.New("on " + plan.To + ", " + strings.Join(answer.Problems, "; also, "))
	}
	return answer, err
}

package register

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
)

// A snapshot or a move changes only one of the conflicting definitions of a guest. The others keep the previous images.

// checkChoice refuses to keep an outdated definition in place of a current one. If all are outdated, the conflict must
// still be able to end, so it returns a note for the verdict instead. choice is a host with a conflict, or api.KeepStored.
func (k resolve) checkChoice(ctx context.Context, entry registration.Entry, choice string) (note string, _ error) {
	definitions := map[string]registration.Definition{api.KeepStored: entry.Guest.Definition}
	for _, conflict := range entry.Guest.Conflicts {
		definitions[conflict.Host] = conflict
	}

	var current []string
	for _, name := range slices.Sorted(maps.Keys(definitions)) {
		if !k.outdated(ctx, definitions[name]) {
			current = append(current, name)
		}
	}

	if slices.Contains(current, choice) {
		return "", nil
	}
	if len(current) == 0 {
		return fmt.Sprintf("; a disk is missing or outdated, so run 'virtlvm snapshot repair %s' or correct it with 'virsh edit'",
			entry.Name), nil
	}
	return "", deps.InUse("the chosen definition of guest %s has a disk that is missing or outdated; specify --keep %s, "+
		"and then repeat the edit", entry.Name, strings.Join(current, " or --keep "))
}

// outdated reports whether a definition has missed a change of its disks. One that cannot be parsed is not known to be current.
func (k resolve) outdated(ctx context.Context, definition registration.Definition) bool {
	dom, err := domain.Parse([]byte(definition.XML))
	if err != nil {
		return true
	}
	return k.missedChange(ctx, lookup.Copy{Disks: k.Local().Disks(dom)})
}

// missedChange reports whether the storage proves that the guest cannot start with the disks of a copy.
func (k resolve) missedChange(ctx context.Context, candidate lookup.Copy) bool {
	return k.Lookup().Outdated(ctx, candidate) || k.Lookup().LacksBacking(ctx, candidate)
}

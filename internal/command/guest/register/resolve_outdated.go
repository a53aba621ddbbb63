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
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
)

// A snapshot or a move changes only one of the conflicting definitions of a guest. The others keep the previous images.

// checkChoice refuses to keep an outdated definition in place of a current one. If all are outdated, the conflict must
// still be able to end, so it returns a note for the result instead. choice is a host with a conflict, or api.KeepStored.
func (k resolve) checkChoice(ctx context.Context, entry registration.Entry, choice string) (note string, _ error) {
	definitions := map[string]registration.Definition{api.KeepStored: entry.Guest.Definition}
	for _, conflict := range entry.Guest.Conflicts {
		definitions[conflict.Host] = conflict
	}

	defect, err := k.defectOf(ctx, definitions[choice])
	if err != nil || defect == "" {
		return "", err
	}
	delete(definitions, choice)

	var current []string
	for _, name := range slices.Sorted(maps.Keys(definitions)) {
		otherDefect, err := k.defectOf(ctx, definitions[name])
		if err != nil {
			return "", err
		}
		if otherDefect == "" {
			current = append(current, name)
		}
	}

	if len(current) == 0 {
		return fmt.Sprintf("; it %s, so run %s or correct it with %s",
			defect, api.Advise("virtlvm snapshot repair %s", entry.Name), api.Advise("virsh edit")), nil
	}
	return "", refuse.InUse("the chosen definition of guest %s %s; specify --keep %s, and then repeat the edit",
		entry.Name, defect, strings.Join(current, " or --keep "))
}

// checkCopy refuses to keep this host's copy of a guest that is not registered, if it is outdated.
func (k resolve) checkCopy(ctx context.Context, kept lookup.Copy) error {
	missed, err := k.missedChange(ctx, kept)
	if err != nil || !missed {
		return err
	}
	return refuse.InUse("the definition of guest %s on %s has a disk that is missing or outdated; "+
		"keep that of another host, run %s, or correct it with %s",
		kept.Name, k.Host, api.Advise("virtlvm snapshot repair %s", kept.Name), api.Advise("virsh edit"))
}

// defectOf says why the guest cannot start with a definition, or returns "".
func (k resolve) defectOf(ctx context.Context, definition registration.Definition) (string, error) {
	dom, err := domain.Parse([]byte(definition.XML))
	if err != nil {
		return fmt.Sprintf("is unreadable (%v)", err), nil
	}
	missed, err := k.missedChange(ctx, lookup.Copy{Disks: k.Local().Disks(dom)})
	if err != nil || !missed {
		return "", err
	}
	return "has a disk that is missing or outdated", nil
}

// missedChange reports whether the storage proves that the guest cannot start with the disks of a copy.
func (k resolve) missedChange(ctx context.Context, candidate lookup.Copy) (bool, error) {
	outdated, err := k.Lookup().Outdated(ctx, candidate)
	if err != nil || outdated {
		return outdated, err
	}
	return k.Lookup().LacksBacking(ctx, candidate)
}

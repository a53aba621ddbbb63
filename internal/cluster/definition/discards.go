package definition

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/peer/hosts"
)

// The discard settings of qcow2 disks, with which some releases of QEMU corrupt data. platform.Faults lists them.
//
//   - A whole definition, as from a creation, clone, restore or revert, and an attached disk keep a setting only if every host that
//     may run the guest has just shown that it is safe there.
//   - An existing definition loses a setting only if such a host is known to have the fault. Otherwise each outage of a host would
//     cost all guests their discards.
//   - Nothing adds a setting again by itself, because the administrator may have removed it.

// QEMUs is the part of placement.QEMUSurvey that an Editor uses.
type QEMUs interface {
	Ask(context.Context) platform.HostQEMUs
	Known(context.Context) platform.HostQEMUs
}

// MayRun selects the hosts that may run a guest: those that its placement rules allow, and the one that runs it now.
func (e Editor) MayRun(uuid string, all platform.HostQEMUs) platform.HostQEMUs {
	entry, _ := e.Registry.Lookup(uuid)
	if entry.Guest == nil {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(h platform.HostQEMU) bool {
		return !entry.Rules().Allows(h.Host) && h.Host != entry.Guest.Run.RunsOn() && h.Host != hosts.Unknown
	})
}

// AskQEMUs asks the hosts that may run a guest.
func (e Editor) AskQEMUs(ctx context.Context, uuid string) platform.HostQEMUs {
	return e.MayRun(uuid, e.QEMUs.Ask(ctx))
}

// withProvenDiscards keeps only the settings that are certainly safe.
func (e Editor) withProvenDiscards(ctx context.Context, uuid string, doc []byte) ([]byte, error) {
	inQuestion, err := domainedit.RiskyDiscards(doc, platform.UnmapRisk)
	if err != nil || len(inQuestion) == 0 {
		return doc, err
	}
	return domainedit.WithSafeDiscards(doc, e.AskQEMUs(ctx, uuid).PossibleRisk())
}

// harmfulDiscards returns the disks of a definition whose settings are known to be harmful, and the hosts that may run the guest.
// It finds none without asking them, because their last answers may predate an upgrade.
func (e Editor) harmfulDiscards(
	ctx context.Context, uuid string, doc []byte, counts func(target string) bool,
) (targets []string, qemus platform.HostQEMUs, _ error) {
	inQuestion, err := domainedit.RiskyDiscards(doc, platform.UnmapRisk)
	if err != nil || len(inQuestion) == 0 {
		return nil, nil, err
	}
	for _, source := range []func(context.Context) platform.HostQEMUs{e.QEMUs.Known, e.QEMUs.Ask} {
		qemus = e.MayRun(uuid, source(ctx))
		targets, err = domainedit.RiskyDiscards(doc, qemus.KnownRisk())
		targets = slices.DeleteFunc(targets, func(target string) bool { return !counts(target) })
		if err != nil || len(targets) == 0 {
			return nil, nil, err
		}
	}
	return targets, qemus, nil
}

// withoutHarmfulDiscards is for a definition that a command changes anyway, perhaps by making a disk qcow2. Of a guest that is not
// registered, it changes only the disks that virtlvm has created.
func (im *images) withoutHarmfulDiscards(doc []byte) ([]byte, error) {
	_, registered := im.Registry.Lookup(im.dom.UUID)
	targets, qemus, err := im.harmfulDiscards(im.ctx, im.dom.UUID, doc, func(target string) bool {
		disk := im.disk(target)
		return registered || slices.Contains(im.files, disk.Source.Path) || im.created(disk).LV != ""
	})
	if err != nil || len(targets) == 0 {
		return doc, err
	}
	return domainedit.WithSafeDiscards(doc, qemus.KnownRisk(), targets...)
}

// SafeDiscards removes the harmful discard settings from the record of a registered guest, which all hosts follow. It leaves any
// other guest alone. Like Repair, it replaces only the definition that it has read, so of several hosts only one makes the change.
func SafeDiscards() Change {
	return Change{make: func(ctx context.Context, e Editor, g Guest) (*request, error) {
		entry, _ := e.Registry.Lookup(g.UUID)
		if entry.Guest == nil {
			return nil, nil
		}
		stored := []byte(entry.Guest.Definition.XML)
		targets, qemus, err := e.harmfulDiscards(ctx, g.UUID, stored, func(string) bool { return true })
		if err != nil || len(targets) == 0 {
			return nil, err
		}
		safe, err := domainedit.WithSafeDiscards(stored, qemus.KnownRisk())
		if err != nil {
			return nil, err
		}

		if err := e.replaceInRecord(ctx, entry, safe); err != nil {
			return nil, err
		}
		api.Warn(ctx, api.WarnRecovered, "", "discard settings were removed from disk %s of guest %s, because %s can corrupt data with them",
			strings.Join(targets, ", "), entry.Name, qemus.Culprits())
		return nil, e.Registry.Refresh(ctx, g.UUID)
	}}
}

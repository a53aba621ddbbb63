package snapshot

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// The revert of a delegate restores only content: that of the disks which the guest still has, its NVRAM and its TPM state. The
// guest keeps its present definition, so nothing returns that an administrator has taken away, and nothing is lost that one has added.

// revertedDefinition returns the definition that a revert to a snapshot gives the guest, before it points at the new overlays.
func (k base) revertedDefinition(ctx context.Context, guest *subject, snap *chain.Snapshot, restored map[string]string) ([]byte, error) {
	if !guest.byDelegate {
		return k.definitionAt(ctx, guest, snap, restored)
	}
	present, err := k.Local().Document(guest.Guest)
	if err != nil {
		return nil, err
	}
	return domainedit.WithNewGenID(present)
}

// retainedDisks returns the layers of a snapshot for the disks that the guest still writes at the same target.
func (s *subject) retainedDisks(disks map[string]string) map[string]string {
	retained := maps.Clone(disks)
	maps.DeleteFunc(retained, func(target, frozen string) bool {
		sharesLayer := func(layer chain.Layer) bool { return !layer.Foreign && s.Reads(frozen, layer.Path) }
		return !slices.ContainsFunc(s.Chain(s.Active[target]), sharesLayer)
	})
	return retained
}

// checkDelegatedRevert refuses a snapshot whose content does not fit the present definition.
func (k base) checkDelegatedRevert(ctx context.Context, guest *subject, snap *chain.Snapshot) error {
	if !guest.byDelegate {
		return nil
	}
	obstacle, err := k.misfit(ctx, guest, snap)
	if err != nil || obstacle == "" {
		return err
	}
	return access.Denied("only root or a member of the group virtlvm may revert guest %s to snapshot %q, because %s",
		guest.Guest, snap.Name, obstacle)
}

// misfit says why a delegate cannot revert to a snapshot, or returns "".
func (k base) misfit(ctx context.Context, guest *subject, snap *chain.Snapshot) (string, error) {
	if !guest.hasCurrentDefinition() {
		return "its definition on " + k.Host + " is missing or outdated", nil
	}
	restored := k.revertedDisks(guest, snap)
	if len(restored) == 0 {
		return "it no longer has any disk of that snapshot", nil
	}

	present, err := k.Local().Document(guest.Guest)
	if err != nil {
		return "", err
	}
	fits, err := hasSameFirmware([]byte(snap.Definition), present)
	if err != nil {
		return "", err
	}
	if !fits {
		return "its firmware or TPM has changed since", nil
	}

	for _, target := range slices.Sorted(maps.Keys(restored)) {
		hasShrunk, err := k.hasShrunk(ctx, guest.Layers[restored[target]], guest.Layers[guest.Active[target]])
		if err != nil {
			return "", err
		}
		if hasShrunk {
			return "disk " + target + " has been shrunk since", nil
		}
	}
	return "", nil
}

// hasSameFirmware reports whether the NVRAM and TPM state of one definition suit another.
func hasSameFirmware(earlier, present []byte) (bool, error) {
	before, beforeErr := domainedit.Settings(earlier)
	now, nowErr := domainedit.Settings(present)
	oldFiles, oldErr := registration.Definition{XML: string(earlier)}.Firmware()
	files, filesErr := registration.Definition{XML: string(present)}.Firmware()
	if err := cmp.Or(beforeErr, nowErr, oldErr, filesErr); err != nil {
		return false, err
	}
	return before.UEFI == now.UEFI && before.TPM == now.TPM && oldFiles.Matches(files), nil
}

// hasShrunk reports whether the present top of a disk is smaller than an earlier one, as after 'virsh blockresize'. A merge rounds a
// raw layer up to whole extents, so less than one does not count.
func (k base) hasShrunk(ctx context.Context, earlier, present chain.Layer) (bool, error) {
	before, err := k.virtualSize(ctx, earlier)
	if err != nil {
		return false, err
	}
	now, err := k.virtualSize(ctx, present)
	if err != nil {
		return false, err
	}
	extent, _, err := k.Engine.ExtentSize(ctx, managedlv.VGOf(earlier.Volume))
	return before-now >= extent, err
}

// virtualSize returns the size in bytes of the disk whose top is a layer.
func (k base) virtualSize(ctx context.Context, layer chain.Layer) (int64, error) {
	volume, err := k.Engine.Lookup(ctx, layer.Volume)
	if err != nil {
		return 0, err
	}
	images, err := k.Engine.Chain(ctx, domain.Disk{Source: domain.Source{Path: layer.Path, Format: driverOf(layer)}, ChainEnd: true})
	if err != nil {
		return 0, err
	}
	return storage.Volume{Volume: volume, Image: images[0]}.VirtualSize(), nil
}

// delegatedNote says for the result what the revert of a delegate leaves as it is.
func (k base) delegatedNote(guest *subject, snap *chain.Snapshot) string {
	restored := k.revertedDisks(guest, snap)
	excluded := k.excluded(guest)
	var kept []string
	for _, disk := range writable(guest.dom) {
		if restored[disk.Target] == "" && !slices.Contains(excluded, disk.Target) {
			kept = append(kept, disk.Target)
		}
	}
	if len(kept) == 0 {
		return "it keeps its present settings and devices"
	}
	return "it keeps its present settings and devices, and the data of " + strings.Join(kept, ", ")
}

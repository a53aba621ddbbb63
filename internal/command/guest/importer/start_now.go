package importer

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/imageimport"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// checkStartNow refuses to let a guest run from its source, for the reasons that do not depend on a disk.
func (k guestImport) checkStartNow(ctx context.Context, g appliance.Guest) error {
	if !command.ByRoot(ctx) { // whoever can replace the files could make QEMU open others
		return refuse.RootOnly("specify --start-now")
	}
	if len(g.Digests) > 0 {
		return imageimport.NotDeferrable(g.Descriptor.Name(), "has a manifest that only a complete read can verify")
	}
	for _, disk := range g.Disks {
		if packed := disk.Packed.File; packed.Path != "" {
			return imageimport.NotDeferrable(packed.Name(), "is compressed")
		}
		if err := checkHeaders(disk); err != nil {
			return err
		}
	}

	live, down, err := k.Engine.Membership(ctx)
	if err != nil {
		return err
	}
	for _, host := range slices.Concat(live, down) {
		if err := k.checkWatches(ctx, host, slices.Contains(down, host)); err != nil {
			return err
		}
	}
	return nil
}

// checkHeaders refuses a linked clone whose files lie elsewhere than its headers say. A repair after a failure, and virt-v2v, follow those.
func checkHeaders(disk appliance.Disk) error {
	above := disk.Image
	for _, below := range disk.Backing {
		named := above.Header.Backing
		if !filepath.IsAbs(named) {
			named = filepath.Join(filepath.Dir(above.File.Path), named)
		}
		if named != below.File.Path || above.Header.BackingFormat != below.Format {
			return imageimport.NotDeferrable(above.File.Name(), "does not name "+below.File.Path+" and its format as its backing file")
		}
		above = below
	}
	return nil
}

// checkWatches refuses a host that may have a release before 0.6.0. Although it is refused as a peer, it could start the guest,
// and would end its copy without checking the source.
func (k guestImport) checkWatches(ctx context.Context, host string, isDown bool) error {
	if host == k.Host {
		return nil
	}
	absence := "is down"
	if !isDown {
		err := api.CallHello.Send(ctx, k.Peers, host, api.None{})
		if err == nil || api.Answered(err) {
			return err
		}
		absence = "does not answer"
	}

	guests, err := profile.In(k.Dirs.State).Guests(host) // only later releases report
	if err != nil || guests != nil {
		return err
	}
	return refuse.Undetermined("%s %s, and may have a release that would not notice a change of the source; "+
		"start or remove that host, or omit --start-now", host, absence)
}

// defers reports whether a disk is copied after the start. A read-only one is not, because its guest has no exclusive lock.
func defers(a api.GuestImportArgs, disk appliance.Disk) bool { return a.StartNow && !disk.ReadOnly }

// needsSource reports whether the guest runs from its source until its disks are copied.
func needsSource(p provision.Plan) bool {
	return slices.ContainsFunc(p.Disks, func(d provision.Disk) bool { return len(d.Below) > 0 })
}

// sourceNote says how long a guest needs its source. Its argument is the command that shows the guest.
const sourceNote = "the disks are copied while the guest runs, so keep the source unchanged until %s says that it is no longer needed"

// sourceNotes returns the sourceNote for a plan, if it applies.
func sourceNotes(p provision.Plan) []string {
	if !needsSource(p) {
		return nil
	}
	return []string{fmt.Sprintf(sourceNote, progressOfCopy(p.Name))}
}

// progressOfCopy is the command that sourceNote advises.
func progressOfCopy(guest string) api.Remedy { return api.Advise("virtlvm guest show %s", guest) }

// keepLabels forbids libvirt to change the owner and the label of the files below imported disks.
func keepLabels(disks []libvirtxml.DomainDisk) {
	var labels []libvirtxml.DomainDeviceSecLabel
	for _, model := range domainedit.LabelModels() {
		labels = append(labels, libvirtxml.DomainDeviceSecLabel{Model: model, Relabel: "no"})
	}
	for _, disk := range disks {
		for store := disk.BackingStore; store != nil && store.Source != nil; store = store.BackingStore {
			if file := store.Source.File; file != nil {
				file.SecLabel = labels
			}
		}
	}
}

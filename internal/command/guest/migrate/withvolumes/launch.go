package withvolumes

import (
	"context"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/rpc"
)

// launch starts the migration once the destination has all images.
func (k Mover) launch(ctx context.Context, cmd command.Command, plan Plan) error {
	if err := k.checkSources(ctx, cmd, plan); err != nil {
		return err
	}
	options, err := k.prepareOptions(ctx, cmd, plan)
	if err != nil {
		return err
	}
	plan.Options = options

	if !plan.Offline {
		if err := k.growCopies(ctx, cmd, plan); err != nil {
			return err
		}
		if err := k.announce(ctx, cmd, plan); err != nil {
			return err
		}
	}

	if err := k.markLeaving(ctx, cmd, plan); err != nil {
		return err
	}
	return k.protocol(plan).Start(ctx, cmd, plan.MigrationPlan)
}

// prepareOptions writes the guest's XML for the destination, and returns the options of 'virsh migrate' that name it and
// the disks to copy.
func (k Mover) prepareOptions(ctx context.Context, cmd command.Command, plan Plan) ([]string, error) {
	definitionFile := k.workspace(cmd).file("definition.xml")
	if err := k.writeXML(ctx, plan, rpc.InDefinition, definitionFile); err != nil {
		return nil, err
	}
	if plan.Offline {
		return []string{"--xml", definitionFile}, nil
	}

	liveFile := k.workspace(cmd).file("live.xml")
	if err := k.writeXML(ctx, plan, rpc.InGuest, liveFile); err != nil {
		return nil, err
	}
	options := []string{"--xml", liveFile, "--persistent-xml", definitionFile}

	var targets []string
	for _, img := range plan.disks() {
		targets = append(targets, img.Disk)
	}
	if len(targets) > 0 { // only the top images: the destination has their backing chains
		options = append(options, "--copy-storage-inc", "--migrate-disks", strings.Join(targets, ","))
	}
	return options, nil
}

// announce has the destination expect the live migration.
func (k Mover) announce(ctx context.Context, cmd command.Command, plan Plan) error {
	req := plan.request(cmd)
	isExclusive := func(hold model.Hold) bool { return hold.Mode == model.ModeEX }
	if slices.ContainsFunc(k.Engine.HoldsBy(plan.UUID), isExclusive) {
		req.Grantor = k.Host
	}
	return callExpect.Send(ctx, k.peers(), plan.To, req)
}

// writeXML saves the XML of the running guest or of its definition, with the paths of the copies.
func (k Mover) writeXML(ctx context.Context, plan Plan, where rpc.Where, file string) error {
	document, err := k.Virt.Migratable(ctx, plan.UUID, where)
	if err != nil {
		return err
	}
	document, err = k.Editor().Finish(ctx, document) // the copies have the formats of their sources
	if err != nil {
		return err
	}
	document, err = k.relocate(plan, document)
	if err != nil {
		return err
	}

	dom, err := domain.Parse(document)
	if err != nil {
		return err
	}
	// The definition of a running guest may have other disks than those that were planned.
	if plan.Offline || where == rpc.InGuest {
		if err := checkRelocated(plan, dom); err != nil {
			return err
		}
	}

	if where == rpc.InGuest && len(plan.disks()) > 0 {
		document, err = k.withSafeThreads(ctx, plan, document)
		if err != nil {
			return err
		}
	}
	return os.WriteFile(file, document, 0o600)
}

// checkRelocated fails unless each disk that is copied leads to its new image.
func checkRelocated(plan Plan, dom *domain.Domain) error {
	for _, img := range plan.disks() {
		usesCopy := func(disk domain.Disk) bool { return disk.Target == img.Disk && disk.Source.Path == img.Copy.path() }
		if !slices.ContainsFunc(dom.Disks, usesCopy) {
			return refuse.InUse("disk %s was changed after the command was submitted; repeat the command", img.Disk)
		}
	}
	return nil
}

// relocate replaces the paths of the sources in a guest's XML with those of their copies.
func (k Mover) relocate(plan Plan, document []byte) ([]byte, error) {
	return rpc.Relocate(document, func(source rpc.DiskSource) string {
		return plan.newPath(k.pathOf(domain.Source{Path: source.Path, Pool: source.Pool, Volume: source.Volume}))
	})
}

// withSafeThreads returns the live XML for a destination whose NBD server receives the disks. A SCSI disk belongs to its I/O
// thread from the start, but a virtio disk only once the guest runs, when that server has stopped.
func (k Mover) withSafeThreads(ctx context.Context, plan Plan, document []byte) ([]byte, error) {
	withoutThreads, hasThreads, err := domainedit.WithoutSCSIThreads(document)
	if err != nil {
		return nil, err
	}
	if !hasThreads {
		return document, nil
	}

	answers, missing := k.Placement().AskHardware(ctx, k.Peers, []string{plan.To}, nil)
	missing.Log(ctx, "query the hardware of a host") // every QEMU is safe without the threads
	if destination, answered := answers.Of(plan.To); answered && destination.Offers.ThreadSafeNBD() {
		return document, nil
	}
	api.Warn(ctx, api.WarnPending, plan.To, "on %s, the SCSI controllers of guest %s have no I/O thread until it is restarted, "+
		"because QEMU before 9.0 can crash when it receives their disks", plan.To, plan.Guest)
	return withoutThreads, nil
}

// pathOf returns the path of an image, or "" if it has none on this host.
func (k Mover) pathOf(source domain.Source) string {
	located, _ := k.Resolver.Locate(source) //nolint:errcheck // the path is then empty
	return located.Path
}

package withvolumes

import (
	"context"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/rpc"
)

// launch starts the migration once the destination has all images.
func (k Mover) launch(ctx context.Context, c command.Command, p Plan) error {
	if err := k.checkSources(ctx, c, p); err != nil {
		return err
	}
	definition, live := k.workspace(c).file("definition.xml"), k.workspace(c).file("live.xml")
	if err := k.writeXML(ctx, p, rpc.InDefinition, definition); err != nil {
		return err
	}
	if p.Offline {
		p.Options = []string{"--xml", definition}
		return k.startMigration(ctx, c, p)
	}
	if err := k.writeXML(ctx, p, rpc.InGuest, live); err != nil {
		return err
	}
	p.Options = []string{"--xml", live, "--persistent-xml", definition}
	var targets []string
	for _, im := range p.disks() {
		targets = append(targets, im.Disk)
	}
	if len(targets) > 0 { // only the top images: the destination has their backing chains
		p.Options = append(p.Options, "--copy-storage-inc", "--migrate-disks", strings.Join(targets, ","))
	}
	if err := k.growCopies(ctx, c, p); err != nil {
		return err
	}
	q := p.request(c)
	if slices.ContainsFunc(k.Engine.HoldsBy(p.UUID), func(h model.Hold) bool { return h.Mode == model.ModeEX }) {
		q.Grantor = k.Host
	}
	if err := callExpect.Send(ctx, k.peers(), p.To, q); err != nil {
		return err
	}
	return k.startMigration(ctx, c, p)
}

func (k Mover) startMigration(ctx context.Context, c command.Command, p Plan) error {
	if err := k.markLeaving(ctx, c, p); err != nil {
		return err
	}
	return k.migration().Start(ctx, c, p.MigrationPlan)
}

// writeXML saves the guest's XML with the paths of the copies. Each disk that QEMU copies must lead to its new image.
func (k Mover) writeXML(ctx context.Context, p Plan, where rpc.Where, file string) error {
	doc, err := k.Virt.Migratable(ctx, p.UUID, where)
	if err == nil { // the copies have the formats of their sources
		doc, err = k.Updater().Finish(ctx, doc)
	}
	if err != nil {
		return err
	}
	if doc, err = k.relocate(p, doc); err != nil {
		return err
	}
	dom, err := domain.Parse(doc)
	if err != nil {
		return err
	}
	for _, im := range p.disks() {
		relocated := func(d domain.Disk) bool { return d.Target == im.Disk && d.Source.Path == im.Copy.path() }
		if (p.Offline || where == rpc.InGuest) && !slices.ContainsFunc(dom.Disks, relocated) {
			return deps.InUse("disk %s was changed after the command was submitted; repeat the command", im.Disk)
		}
	}
	if where == rpc.InGuest && len(p.disks()) > 0 {
		if doc, err = k.withSafeThreads(ctx, p, doc); err != nil {
			return err
		}
	}
	return os.WriteFile(file, doc, 0o600)
}

// relocate replaces the paths of the sources in a guest's XML with those of their copies.
func (k Mover) relocate(p Plan, doc []byte) ([]byte, error) {
	return rpc.Relocate(doc, func(s rpc.DiskSource) string {
		return p.newPath(k.pathOf(domain.Source{Path: s.Path, Pool: s.Pool, Volume: s.Volume}))
	})
}

// withSafeThreads returns the live XML for a destination whose NBD server receives the disks. A SCSI disk belongs to its I/O
// thread from the start, but a virtio disk only once the guest runs, when that server has stopped.
func (k Mover) withSafeThreads(ctx context.Context, p Plan, doc []byte) ([]byte, error) {
	without, threaded, err := derive.WithoutSCSIThreads(doc)
	if err != nil || !threaded || k.Placement().AskHardware(ctx, k.Peers, []string{p.To}, nil)[0].Offers.ThreadSafeNBD() {
		return doc, err
	}
	api.Warn(ctx, api.WarnPending, p.To, "on %s, the SCSI controllers of guest %s have no I/O thread until it is restarted, "+
		"because QEMU before 9.0 can crash when it receives their disks", p.To, p.Guest)
	return without, nil
}

// pathOf returns the path of an image, or "" if it has none on this host.
func (k Mover) pathOf(s domain.Source) string {
	s, _ = k.Resolver.Locate(s) //nolint:errcheck // the path is then empty
	return s.Path
}

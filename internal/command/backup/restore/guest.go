package restore

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
)

// guest is what a restore installs besides the disks. It is secret, so it is read again instead of being stored.
type guest struct {
	xml   []byte
	dom   *domain.Domain
	state map[string]gueststate.Item // by path
	// oldState names the parts of the state that are from the backup although the disks are newer.
	oldState []string
}

// readGuest returns the definition and state that the restored guest gets.
func (k restorer) readGuest(ctx context.Context, p plan) (guest, error) {
	m, err := k.repo(p).Load(ctx, p.Backup)
	if err != nil {
		return guest{}, refuse.TimeoutAsRefusal(err)
	}
	source, bundle, err := k.repo(p).Guest(ctx, m)
	if err != nil {
		return guest{}, refuse.TimeoutAsRefusal(err)
	}
	xml, err := k.definition(ctx, p, source, m)
	if err != nil {
		return guest{}, refuse.Unsupported("cannot use the definition in backup %s: %v", p.Backup, err)
	}
	dom, err := domain.Parse(xml)
	if err != nil || dom.UUID != p.UUID || dom.Name != p.Name {
		return guest{}, refuse.BadRequest("the definition in backup %s is not that of guest %s", p.Backup, p.Name)
	}

	defined, err := k.Definitions()
	if err != nil {
		return guest{}, err
	}
	g := guest{xml: xml, dom: dom, state: map[string]gueststate.Item{}}
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		if other := gueststate.OtherUser(l.Path, p.UUID, defined, k.Resolver); other != "" {
			return guest{}, refuse.InUse("guest %s already uses %s; specify another name with --name", other, l.Path)
		}
		if bundle[l.Name].Exists() {
			g.state[l.Path] = bundle[l.Name]
		}
	}
	if p.KeepDisks {
		err = k.preferSurvivingState(&g, m)
	}
	return g, err
}

// definition adapts that of the backup to the new volumes.
func (k restorer) definition(ctx context.Context, p plan, source []byte, m backupdir.Manifest) ([]byte, error) {
	doc, err := k.withoutExcluded(p, source)
	if err != nil {
		return nil, err
	}
	doc, err = p.withReferences(doc)
	if err != nil {
		return nil, err
	}
	if p.GuestTags != nil {
		doc, err = (&domainedit.Edit{Tags: p.GuestTags}).Apply(doc)
		if err != nil {
			return nil, err
		}
	}
	if p.Port != nil {
		doc, err = p.Port.Apply(doc)
		if err != nil {
			return nil, err
		}
	}
	doc, err = p.withNewDisks(doc, m)
	if err != nil {
		return nil, err
	}
	doc, err = p.withKeptDisks(doc)
	if err != nil {
		return nil, err
	}
	if p.Start {
		return k.withBackupChains(ctx, p, doc)
	}
	return doc, nil
}

// withBackupChains declares the images of the backup below each overlay. No host then needs to read the share in a hook, and
// libvirt knows the secret of every image.
func (k restorer) withBackupChains(ctx context.Context, p plan, doc []byte) ([]byte, error) {
	b, err := k.repo(p).Checker(backupdir.Structure).Open(ctx, p.Backup)
	if err != nil {
		return nil, err
	}
	chains := map[string][]api.Image{}
	for _, d := range p.Disks {
		if d.Format == storage.Raw { // a seed, which is copied before the start
			continue
		}
		c := b.Chain(d.Target)
		chains[d.Target] = []api.Image{{Path: managedlv.Device(d.To), Format: d.Format, Encryption: c.Encryption}}
		_, backing, err := c.Split(d.Base)
		if err != nil {
			return nil, err
		}
		for _, l := range backing {
			chains[d.Target] = append(chains[d.Target], api.Image{Path: l.File.Path, Format: storage.Qcow2, Encryption: c.Encryption})
		}
	}
	return domainedit.WithChains(doc, p.Name, chains)
}

// withoutExcluded gives the disks that the backup lacks their current definition, or removes them. Their source at the
// time of the backup may belong to another guest.
func (k restorer) withoutExcluded(p plan, source []byte) ([]byte, error) {
	if len(p.Excluded) == 0 {
		return source, nil
	}
	present, err := k.presentDrives(p)
	if err != nil {
		return nil, err
	}
	drives := map[string]string{}
	for _, target := range p.Excluded {
		if !p.keeps(target) {
			drives[target] = present[target]
		}
	}
	doc, err := domainedit.WithDrives(source, drives, true)
	if err != nil {
		return nil, err
	}
	return domainedit.WithBootOrder(doc, source)
}

// presentDrives returns the <disk> elements of the plan's guest that are not lost, by target, or none if this host does not define it.
func (k restorer) presentDrives(p plan) (map[string]string, error) {
	dom, err := k.defined(p)
	if err != nil || dom == nil {
		return nil, err
	}
	doc, err := k.Local().Document(dom.Name)
	if err != nil {
		return nil, err
	}
	drives, err := domainedit.PortableDrives(doc)
	for _, d := range k.Local().Disks(dom) {
		if p.Lost.Breaks(d) {
			delete(drives, d.Target)
		}
	}
	return drives, err
}

// withNewDisks gives a definition the new volumes, and the name and identity of the plan's guest.
func (p plan) withNewDisks(source []byte, m backupdir.Manifest) ([]byte, error) {
	disks := map[string]domainedit.Disk{}
	secrets := map[string]api.Encryption{}
	for _, d := range p.Disks {
		disks[d.Target] = domainedit.Disk{Device: managedlv.Device(d.To), Format: d.Format, Size: d.Virtual}
		if saved, _ := m.Disk(d.Target); saved.Encrypted() {
			secrets[d.Target] = saved.Encryption
		}
	}
	doc, err := domainedit.Restored(source, disks, secrets)
	if err != nil {
		return nil, err
	}
	if p.New {
		return domainedit.Definition(doc, domainedit.Guest{Name: p.Name, UUID: p.UUID, Disks: disks})
	}

	if m.Guest != p.Name {
		doc, err = domainedit.Renamed(doc, p.Name)
		if err != nil {
			return nil, err
		}
	}
	if p.copiesNothing() { // the guest does not go back in time
		return doc, nil
	}
	return domainedit.WithNewGenID(doc)
}

// defined returns this host's definition of the plan's guest, or nil.
func (k restorer) defined(p plan) (*domain.Domain, error) {
	return k.Local().Definition(p.Name, p.UUID)
}

// checkHosts verifies on all live hosts that the guest is shut off and that no other has its name. It returns the other hosts
// that define it, and those that it can do without. It reports any other silent host, as api.KindUnknown, only if no host objects.
func (k restorer) checkHosts(ctx context.Context, p plan) (elsewhere []string, silent map[string]error, err error) {
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.Name, UUID: p.UUID})
	if err != nil && api.KindOf(err) != api.KindNotFound {
		return nil, nil, refuse.TimeoutAsRefusal(err)
	}
	isPreviewedRunning := p.runsOn != "" && p.runsOn == g.Host
	if g.Running() && !isPreviewedRunning {
		return nil, nil, refuse.InUse("guest %s is running on %s; shut it down, or restore to a new guest with --name", p.Name, g.Host)
	}
	if g.SavedOn != "" {
		return nil, nil, refuse.InUse("guest %s has a managed-save image on %s, which would corrupt the restored disks; "+
			"discard it with %s", p.Name, g.SavedOn, api.Advise("virsh managedsave-remove"))
	}
	if err := g.CheckRefreshed(); err != nil && !p.Lost.Record {
		return nil, nil, err
	}

	for _, c := range g.Copies {
		nameCounts := c.Host == k.Host || c.Host == g.Host // any other copy may be outdated
		if nameCounts && c.Name != p.Name {
			return nil, nil, refuse.InUse("guest %s has been renamed to %s; restore it under that name, or to a new guest with --name",
				p.Name, c.Name)
		}
		if c.Host != k.Host {
			elsewhere = append(elsewhere, c.Host)
		}
	}

	err = deps.SilenceOf(k.Deps).CheckName(ctx, g, p.Name, p.UUID)
	if api.KindOf(err) == api.KindInUse {
		return nil, nil, refuse.InUse("%v with --name", err)
	}
	if err != nil {
		return nil, nil, err
	}
	return elsewhere, g.Hosts.Silent, k.checkSilent(ctx, p, g)
}

package clone

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// source is the guest that is cloned.
type source struct {
	*domain.Domain
	xml []byte
	// snapshot is set if the source is one. omitted are the targets of the writable disks that it lacks.
	snapshot *chain.Snapshot
	omitted  []string
}

// work returns the owner of the command's holds on the source. The guest of a snapshot may hold the same layers.
func (s source) work(key string) activation.Owner {
	if s.snapshot == nil {
		return activation.Owner{Key: key}
	}
	return activation.Owner{Key: key, Guest: s.UUID}
}

func (s source) digest() string { return fmt.Sprintf("%x", sha256.Sum256(s.xml)) }

// readSource reads the definition of a guest that is shut off on this host, or that of its snapshot.
func (k guestClone) readSource(ctx context.Context, a api.CloneArgs) (s source, err error) {
	name := a.Guest
	if a.Snapshot != "" {
		return k.readSnapshot(ctx, name, a.Snapshot)
	}
	dom, running, err := k.Local().Find(name)
	if err != nil {
		return s, err
	}
	if err := checkShutOff(name, k.Host, running, dom.Saved); err != nil {
		return s, err
	}
	s.xml, err = k.Local().Document(dom.Name)
	if err != nil {
		return s, err
	}
	s.Domain, err = domain.Parse(s.xml)
	if err != nil {
		return s, refuse.Undetermined("cannot read the definition of guest %s on %s: %v", name, k.Host, err)
	}
	return s, nil
}

// plannedSource is readSource for an accepted command.
func (k guestClone) plannedSource(ctx context.Context, p plan) (source, error) {
	s, err := k.readSource(ctx, p.CloneArgs)
	if err != nil {
		return s, err
	}
	if s.digest() != p.Digest {
		return s, changed("the definition of guest " + p.Guest)
	}
	return s, nil
}

func changed(what string) error {
	return refuse.InUse("%s changed after the command was submitted; repeat the command", what)
}

func checkShutOff(guest, host string, running, saved bool) error {
	switch {
	case running:
		return refuse.InUse("guest %s is running on %s; shut it down before you clone it, or take a snapshot with %s and add --snapshot NAME",
			guest, host, api.Advise("virtlvm snapshot create %s NAME", guest))
	case saved:
		return refuse.InUse("guest %s has a managed-save image on %s, so its disks are not consistent; "+
			"start it and shut it down before you clone it", guest, host)
	}
	return nil
}

// checkHosts verifies on all live hosts that this host has the current copy of the source, that it is shut off, and that
// no guest has the new name. It reports a silent host that it must wait for, as api.KindUnknown, only if no other host objects.
func (k guestClone) checkHosts(ctx context.Context, p plan) (lookup.Guest, error) {
	if p.Snapshot != "" { // a snapshot is the same on every host, and whatever its guest does
		g, err := k.Lookup().Resolve(ctx, p.Guest)
		if err != nil {
			return g, err
		}
		return g, k.checkName(ctx, p)
	}

	if err := k.Registry.States().Fetch(ctx, p.Guest); err != nil {
		return lookup.Guest{}, err
	}
	g, err := k.Lookup().Resolve(ctx, p.Guest)
	if err != nil {
		return g, err
	}
	if err := checkShutOff(p.Guest, cmp.Or(g.SavedOn, g.Host), g.Running(), g.SavedOn != ""); err != nil {
		return g, err
	}
	if err := g.CheckCurrent(); err != nil {
		return g, err
	}
	if err := k.checkName(ctx, p); err != nil {
		return g, err
	}
	if err := deps.SilenceOf(k.Deps).CheckGuest(ctx, g); err != nil {
		return g, refuse.Undetermined("cannot clone guest %s: %v", p.Guest, err)
	}
	return g, nil
}

// checkName verifies that no other guest has the name of the clone.
func (k guestClone) checkName(ctx context.Context, p plan) error {
	clone, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.Name, UUID: p.UUID})
	if err != nil && api.KindOf(err) != api.KindNotFound {
		return err
	}
	return deps.SilenceOf(k.Deps).CheckName(ctx, clone, p.Name, p.UUID)
}

// definition returns the XML of the new guest.
func (p plan) definition(src source) ([]byte, error) {
	g := domainedit.Guest{Name: p.Name, UUID: p.UUID, Disks: map[string]domainedit.Disk{}}
	chains := map[string][]api.Image{}
	for _, d := range p.Disks {
		if d.isNewSeed() {
			continue
		}
		chains[d.Target] = d.Chain
		sameChain := !d.Overlay && d.Copy.Method().Verbatim()
		g.Disks[d.Target] = domainedit.Disk{Device: managedlv.Device(d.To), Format: d.Format, Size: d.Virtual, SameChain: sameChain}
	}
	doc, err := domainedit.Definition(src.xml, g)
	if err != nil {
		return nil, refuse.Unsupported("cannot clone guest %s: %v", src.Name, err)
	}
	doc, err = (&domainedit.Edit{Tags: new(append([]string{}, p.Tags...)), Interfaces: p.Interfaces}).Apply(doc)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(p.Disks, disk.isNewSeed); i >= 0 {
		doc, err = provision.WithSeedDrive(doc, p.Disks[i].Target, p.Disks[i].Bus, p.Disks[i].To)
		if err != nil {
			return nil, err
		}
	}
	return domainedit.WithChains(doc, p.Name, chains)
}

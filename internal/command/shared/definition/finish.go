package definition

import (
	"bytes"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
)

// Define finishes a definition and gives it to this host's libvirt. Commands define guests in no other way. A guest that this host
// has keeps its tags, because they select its backup policies: a revert or restore must not take them back in time.
func (u Updater) Define(ctx context.Context, doc []byte) error {
	doc, err := u.Finish(ctx, doc)
	if err == nil {
		doc, err = u.withPresentTags(ctx, doc)
	}
	if err != nil {
		return err
	}
	return u.Libvirt.Define(ctx, string(doc))
}

func (u Updater) withPresentTags(ctx context.Context, doc []byte) ([]byte, error) {
	dom, err := domain.Parse(doc)
	if err != nil {
		return nil, err
	}
	present, err := u.Lookup.Definition(dom.Name, dom.UUID)
	tolerate.Warn(ctx, "keep the tags of the guest", err) // an unreadable definition must be replaceable
	if present != nil {
		return derive.WithTags(doc, present.Tags)
	}
	return doc, nil
}

// Finish returns derive.Finished for the images as they are now. The settings of an unreadable image are kept.
func (u Updater) Finish(ctx context.Context, doc []byte) ([]byte, error) {
	return u.finish(ctx, doc, &images{tune: true})
}

func (u Updater) finish(ctx context.Context, doc []byte, im *images) (_ []byte, err error) {
	if im.dom, err = domain.Parse(doc); err != nil {
		return nil, err
	}
	im.Updater, im.ctx = u, view.Ensure(ctx)
	return derive.Finished(doc, im)
}

// Refinish finishes this host's definition of a guest after libvirt has changed it, as it does at a pivot. files are
// images that the caller has created, which only a volume shows by itself.
func (u Updater) Refinish(ctx context.Context, dom *domain.Domain, files ...string) error {
	_, err := u.rewrite(ctx, dom, func(doc []byte) ([]byte, error) { return u.finish(ctx, doc, &images{tune: true, files: files}) })
	//nolint:errcheck // the XML is returned even with an active job, and a stopped guest has none
	if g, _ := u.Lookup.Running(dom.Name); derive.Unfit(g.XML) {
		api.Warn(ctx, api.WarnPending, "", "guest %s is running with a qcow2 setting on a raw disk; "+
			"run 'virtlvm guest migrate %[2]s HOST' or 'virtlvm guest reboot %[2]s' before you save it, or migrate it with virsh",
			dom.Name, api.Quote(dom.Name))
	}
	return err
}

// Check returns libvirt's objection to a change of a definition, without making it. What libvirt also objects to before the
// change does not count.
func (u Updater) Check(ctx context.Context, before, after []byte) error {
	try := func(doc []byte) error {
		doc, err := u.Finish(ctx, doc)
		if err == nil { // other devices can depend on the state of the host
			doc, err = derive.Isolated(doc, func(string) bool { return true })
		}
		if err != nil {
			return err
		}
		return u.Libvirt.Validate(ctx, string(doc))
	}
	if err := try(after); err != nil && try(before) == nil {
		return err
	}
	return ctx.Err()
}

// Repair corrects the settings with which a guest cannot start, and changes nothing else. It corrects the record of a
// registered guest, which all hosts follow, and otherwise this host's definition. An error means that it should be repeated.
func (u Updater) Repair(ctx context.Context, uuid string) error {
	switch e, registered := u.Registry.Lookup(uuid); {
	case e.Guest != nil:
		return u.repairRecord(ctx, e)
	case registered:
		return inUse("the record of guest %s has not been read yet", uuid)
	}
	dom, err := u.Lookup.Definition("", uuid)
	if dom == nil {
		return err
	}
	im := &images{}
	changed, err := u.rewrite(ctx, dom, func(doc []byte) ([]byte, error) { return u.finish(ctx, doc, im) })
	if err != nil {
		return err
	}
	if changed {
		reportRepair(ctx, dom.Name)
	}
	return im.unread
}

func (u Updater) repairRecord(ctx context.Context, e registration.Entry) error {
	stored, im := e.Guest.Definition, &images{}
	doc, err := u.finish(ctx, []byte(stored.XML), im)
	if err != nil {
		return err
	}
	if bytes.Equal(doc, []byte(stored.XML)) {
		return im.unread
	}
	// Hosts that each repaired their own copy would report conflicting edits.
	err = u.Registry.Change(ctx, e.UUID, func(g *registration.Guest) error {
		if g.Definition.Digest != stored.Digest {
			return inUse("the definition of guest %s was changed during its repair", e.Name)
		}
		g.Replace(registration.NewDefinition(doc, stored.Host, stored.Time))
		return nil
	})
	if err != nil {
		return err
	}
	reportRepair(ctx, e.Name)
	return u.Registry.Refresh(ctx, e.UUID)
}

func reportRepair(ctx context.Context, guest string) {
	api.Warn(ctx, api.WarnRecovered, "", "the definition of guest %s was repaired: its disk settings did not match its images", guest)
}

// images implements derive.Images for one call.
type images struct {
	Updater
	ctx    context.Context
	dom    *domain.Domain
	tune   bool     // also enlarge the metadata cache of the volumes that virtlvm has created
	files  []string // that virtlvm has created
	unread error    // why an answer is unknown
}

func (im *images) disk(target string) domain.Disk {
	i := slices.IndexFunc(im.dom.Disks, func(d domain.Disk) bool { return d.Drive() && d.Target == target })
	if i < 0 {
		return domain.Disk{}
	}
	return im.dom.Disks[i]
}

func (im *images) layers(target string) []storage.Layer {
	layers, err := im.Storage.Chain(im.ctx, im.disk(target))
	if err != nil {
		im.unread = err
	}
	return layers
}

// created returns the volume of a disk, or the zero value unless virtlvm has created it.
func (im *images) created(disk domain.Disk) model.Volume {
	v, _, err := im.VolumeOf(im.ctx, im.dom, disk)
	if err != nil {
		im.unread = err
	}
	if _, ours := v.HasTagOf(model.TagCommand); !ours {
		return model.Volume{}
	}
	return v
}

func (im *images) Version2(target string) bool { return Version2(im.layers(target)...) }

func (im *images) Created(path string) bool {
	return slices.Contains(im.files, path) || im.created(domain.Disk{Source: domain.Source{Path: path}}).LV != ""
}

func (im *images) Cache(target string) int64 {
	if !im.tune || !MayNeedCache(im.created(im.disk(target))) {
		return 0
	}
	return MetadataCache(im.layers(target)...)
}

// Version2 reports whether any layer of a disk is a qcow2 image of version 2.
func Version2(layers ...storage.Layer) bool {
	return slices.ContainsFunc(layers, func(l storage.Layer) bool { return slices.Contains(l.Header.Options, storage.OptionV2) })
}

// MayNeedCache reports whether a volume is large enough to need more than QEMU's default metadata cache.
func MayNeedCache(v model.Volume) bool {
	return max(v.Size, v.TaggedSize()) > derive.DefaultCache*derive.TableRatio/2
}

// MetadataCache returns the cache that suffices for each layer of a disk, or 0 if QEMU's default does.
func MetadataCache(layers ...storage.Layer) (size int64) {
	for _, l := range layers {
		size = max(size, derive.MetadataCache(l.Header.Tables()))
	}
	return size
}

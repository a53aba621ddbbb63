package definition

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// define finishes a whole definition and gives it to this host's libvirt. A guest that this host has keeps its tags, which select
// its backup policies, and its limits, which protect other guests: a revert or restore must not take them back in time.
func (e Editor) define(ctx context.Context, t *Turn, doc []byte) error {
	dom, err := domain.Parse(doc)
	if err != nil {
		return err
	}
	doc, err = e.withProvenDiscards(ctx, dom.UUID, doc)
	if err != nil {
		return err
	}
	doc, err = e.Fit(ctx, doc)
	if err != nil {
		return err
	}

	_, err = t.Rewrite(ctx, dom.Name, func(presentXML []byte) ([]byte, error) {
		present, err := e.Lookup.Definition(dom.Name, dom.UUID)
		tolerate.Warn(ctx, "keep the tags of the guest", err) // an unreadable definition must be replaceable
		if present == nil {
			return doc, nil
		}
		limited, err := domainedit.WithLimitsOf(doc, presentXML)
		if err != nil {
			return nil, err
		}
		return domainedit.WithTags(limited, present.Tags)
	})
	return err
}

// Fit returns domainedit.Finished for the images as they are now. The settings of an unreadable image are kept. It asks no other host.
func (e Editor) Fit(ctx context.Context, doc []byte) ([]byte, error) {
	return e.finish(ctx, doc, &images{tune: true})
}

// Finish is Fit for a definition that a command has changed. It also removes the discard settings that are known to be harmful.
func (e Editor) Finish(ctx context.Context, doc []byte) ([]byte, error) {
	return e.finish(ctx, doc, &images{tune: true, discards: true})
}

func (e Editor) finish(ctx context.Context, doc []byte, im *images) (_ []byte, err error) {
	if im.dom, err = domain.Parse(doc); err != nil {
		return nil, err
	}
	im.Editor = e
	im.ctx = view.Ensure(ctx)
	if im.discards {
		doc, err = im.withoutHarmfulDiscards(doc)
		if err != nil {
			return nil, err
		}
	}
	return domainedit.Finished(doc, im)
}

// refinish finishes this host's definition of a guest after libvirt has changed it, as it does at a pivot. files are
// images that the caller has created, which only a volume shows by itself.
func (e Editor) refinish(ctx context.Context, t *Turn, dom *domain.Domain, files ...string) error {
	_, err := t.Rewrite(ctx, dom.Name, func(doc []byte) ([]byte, error) {
		return e.finish(ctx, doc, &images{tune: true, discards: true, files: files})
	})
	//nolint:errcheck // the XML is returned even with an active job, and a stopped guest has none
	if g, _ := e.Lookup.Running(dom.Name); domainedit.Unfit(g.XML) {
		api.Warn(ctx, api.WarnPending, "",
			"guest %s is running with a qcow2 setting on a raw disk; run %s or %s before you save it, or migrate it with virsh",
			dom.Name, api.Advise("virtlvm guest migrate %s HOST", dom.Name), api.Advise("virtlvm guest reboot %s", dom.Name))
	}
	return err
}

// Check returns libvirt's objection to a change of a definition, without making it. What libvirt also objects to before the
// change does not count.
func (e Editor) Check(ctx context.Context, before, after []byte) error {
	try := func(doc []byte) error {
		doc, err := e.Fit(ctx, doc)
		if err == nil { // other devices can depend on the state of the host
			doc, err = domainedit.Isolated(doc, func(string) bool { return true })
		}
		if err != nil {
			return err
		}
		return e.Libvirt.Validate(ctx, string(doc))
	}
	if err := try(after); err != nil && try(before) == nil {
		return err
	}
	return ctx.Err()
}

// images implements domainedit.Images for one call.
type images struct {
	Editor
	ctx      context.Context
	dom      *domain.Domain
	tune     bool     // also enlarge the metadata cache of the volumes that virtlvm has created
	discards bool     // also remove harmful discard settings
	files    []string // that virtlvm has created
	unread   error    // why an answer is unknown
}

func (im *images) disk(target string) domain.Disk {
	i := slices.IndexFunc(im.dom.Disks, func(d domain.Disk) bool { return d.Drive() && d.Target == target })
	if i < 0 {
		return domain.Disk{}
	}
	return im.dom.Disks[i]
}

func (im *images) layers(target string) []storage.Layer {
	layers, err := im.Engine.Chain(im.ctx, im.disk(target))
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

func (im *images) Importing(target string) bool { return im.created(im.disk(target)).Importing() }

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
	return max(v.Size, v.TaggedSize()) > domainedit.DefaultCache*domainedit.TableRatio/2
}

// MetadataCache returns the cache that suffices for each layer of a disk, or 0 if QEMU's default does.
func MetadataCache(layers ...storage.Layer) (size int64) {
	for _, l := range layers {
		size = max(size, domainedit.MetadataCache(l.Header.Tables()))
	}
	return size
}

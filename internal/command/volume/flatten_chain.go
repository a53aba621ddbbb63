package volume

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// needsCopy is also true if a definition hides the backing image that the header names.
func needsCopy(v storage.Volume) bool { return len(v.Backing) > 0 || v.Image.Header.Backing != "" }

func layerNames(chain []storage.Layer) (names []string) {
	for _, l := range chain {
		names = append(names, cmp.Or(l.Volume, l.Path, "a network image"))
	}
	return names
}

// flattenable describes a volume whose backing chain may be copied into it.
func (k volumeFlatten) flattenable(ctx context.Context, p flattenPlan, v model.Volume) (storage.Volume, error) {
	content, err := k.Describe(ctx, v, p.Format, storage.Flatten)
	if p.User == nil && k.outdatedChain(ctx, content) {
		content.Backing, content.HeaderErr = nil, nil
		err = content.Check(storage.Flatten)
	}
	switch err = cmp.Or(deps.CheckComplete(v), err); {
	case err != nil:
	case v.Template():
		err = deps.Unsupported("%s is tagged %s and may be active on several hosts; run 'virtlvm volume template --undo %[1]s' first", v.Name(), model.TagShared)
	case p.User == nil:
		err = content.Incomplete // a guest on that host may be saved
	case len(content.Backing) == 0 && content.Image.Header.Backing != "":
		err = deps.Unsupported("guest %s runs without the backing image that the header of %s names; shut down the guest first", p.User.Guest, v.Name())
	}
	return content, err
}

// outdatedChain reports whether a definition declares a chain that has been copied already. Those images may have been
// reused since. Without such evidence, the definition may be the only place that names the chain.
func (k volumeFlatten) outdatedChain(ctx context.Context, v storage.Volume) bool {
	if h := v.Image.Header; h.Size == 0 || h.Backing != "" || len(v.Backing) == 0 {
		return false
	}
	if v.LinkErr != nil || needsDeclaredChain(v) {
		return false
	}
	_, linked := v.HasTagOf(model.TagBacking)
	_, err := k.Engine.Lookup(ctx, v.Backing[0].Volume)
	return linked || v.HasTag(model.TagRestoring) || deps.IsNotFound(err) || slices.ContainsFunc(v.Uses, func(u api.VolumeUse) bool { return u.Part == api.PartDisk && len(u.Backing) == 0 })
}

// needsDeclaredChain reports whether a guest has last run with a chain that the header did not name. The header then proves nothing.
func needsDeclaredChain(v storage.Volume) bool {
	link, found, err := storage.LinkOf(v.Volume)
	return err == nil && found && !link.InHeader
}

// declaredBacking returns the images that any definition declares below the volume.
func (k volumeFlatten) declaredBacking(v storage.Volume) (names []string) {
	for _, u := range v.Uses {
		for _, image := range u.Backing {
			name := image.Path
			//nolint:errcheck // an unresolved image keeps its path
			if ref, isLV, _ := k.Resolver.Resolve(domain.Source{Path: name}); isLV && ref.VG != "" {
				name = ref.VG + "/" + ref.LV
			}
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// checkReadable refuses a chain that qemu-img cannot read as the guest does, or that the caller may not read.
func (k volumeFlatten) checkReadable(ctx context.Context, v storage.Volume) error {
	if err := k.checkDeclared(ctx, v); err != nil || !needsCopy(v) {
		return err
	}
	secret := v.Image.Encryption
	for _, l := range v.Backing {
		switch other := l.Encryption.UUID + l.Encryption.Usage; {
		case l.Path == "" || l.Sliced || l.Header.External || l.Format != deps.FormatRaw && l.Format != deps.FormatQcow2,
			other != "" && other != secret.UUID+secret.Usage:
			return deps.Unsupported("the backing chain of %s contains %s, whose location, format or secret only libvirt supports; flatten the volume while its guest runs", v.Name(), layerNames([]storage.Layer{l})[0])
		case k.managed(ctx, l):
		default: // a header can name any file on the host
			if _, err := k.UserFiles().SourceFile(ctx, l.Path); err != nil {
				return api.Errorf(api.KindOf(err), "cannot read the backing image of %s: %v", v.Name(), err)
			}
		}
	}
	_, err := passphrase(ctx, k.Deps, v, "flatten")
	return err
}

// checkDeclared refuses a declared chain that the headers contradict, because it may lack a layer or have an old one.
func (k volumeFlatten) checkDeclared(ctx context.Context, v storage.Volume) error {
	if v.Image.Header.Backing == "" || v.LinkErr != nil { // Describe has supplied the chain of an unflushed pull
		return nil
	}
	stored, err := k.Engine.Chain(ctx, domain.Disk{Source: domain.Source{Path: v.Image.Path, Format: v.Image.Format}})
	if err != nil || len(v.Backing) >= len(stored)-1 && slices.Equal(layerNames(v.Backing[:len(stored)-1]), layerNames(stored[1:])) {
		return nil //nolint:nilerr // a header that names a missing image contradicts nothing
	}
	return deps.InUse("the image headers of %s name the backing chain %q, but a guest's definition declares %q; correct or remove its <backingStore> with 'virsh edit'",
		v.Name(), layerNames(stored[1:]), layerNames(v.Backing))
}

func (k volumeFlatten) managed(ctx context.Context, l storage.Layer) bool {
	if l.Volume == "" {
		return false
	}
	_, err := k.Engine.Lookup(ctx, l.Volume)
	return api.KindOf(err) != api.KindOutOfScope
}

package volume

import (
	"cmp"
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// needsCopy reports whether a volume has a backing chain. It is also true if a definition hides the backing image that the header names.
func needsCopy(content storage.Volume) bool {
	return len(content.Backing) > 0 || content.Image.Header.Backing != ""
}

func layerName(layer storage.Layer) string {
	return cmp.Or(layer.Volume, layer.Path, "a network image")
}

func layerNames(chain []storage.Layer) []string {
	var names []string
	for _, layer := range chain {
		names = append(names, layerName(layer))
	}
	return names
}

// flattenable describes a volume, or refuses it unless its backing chain may be copied into it.
func (k volumeFlatten) flattenable(ctx context.Context, plan flattenPlan, volume model.Volume) (storage.Volume, error) {
	if err := k.checkSource(ctx, volume); err != nil {
		return storage.Volume{}, err
	}
	content, contentErr := k.Sources().Describe(ctx, volume, plan.Format, storage.Flatten)
	if !plan.live() && k.outdatedChain(ctx, content) { // then judge the volume without that chain
		content.Backing = nil
		content.HeaderErr = nil
		contentErr = content.Check(storage.Flatten)
	}
	if err := managedlv.CheckComplete(volume); err != nil {
		return storage.Volume{}, err
	}
	if contentErr != nil {
		return storage.Volume{}, contentErr
	}

	if volume.Template() {
		return storage.Volume{}, k.templateRefusal(content)
	}
	if !plan.live() {
		return content, content.Incomplete // a guest may be saved on a host whose uses are unknown
	}
	if len(content.Backing) == 0 && content.Image.Header.Backing != "" {
		return storage.Volume{}, refuse.Unsupported(
			"guest %s runs without the backing image that the header of %s names; shut down the guest first",
			plan.User.Guest, volume.Name())
	}
	return content, nil
}

// templateRefusal returns the refusal of a template. It advises making it writable only if there is something to flatten.
func (k volumeFlatten) templateRefusal(content storage.Volume) error {
	hasReferences := len(backingTags(content.Volume)) > 0 || len(k.declaredBacking(content)) > 0
	if !needsCopy(content) && !hasReferences {
		return refuse.Unsupported("%s is a template that has no backing image, so there is nothing to flatten", content.Name())
	}
	return refuse.Unsupported("%s is a template and may be active on several hosts; run %s first",
		content.Name(), api.Advise("virtlvm volume template --undo %s", content.Name()))
}

// outdatedChain reports whether a definition declares a chain that has been copied already. Those images may have been
// reused since. Without evidence of a copy, the definition may be the only place that names the chain.
func (k volumeFlatten) outdatedChain(ctx context.Context, content storage.Volume) bool {
	header := content.Image.Header
	headerIsFlat := header.Size != 0 && header.Backing == ""
	if !headerIsFlat || len(content.Backing) == 0 {
		return false
	}
	if content.LinkErr != nil || needsDeclaredChain(content) {
		return false
	}

	_, hasBackingTag := content.HasTagOf(model.TagBacking)
	wasOverlay := hasBackingTag || content.HasTag(model.TagRestoring)
	_, err := k.Engine.Lookup(ctx, content.Backing[0].Volume)
	backingIsGone := inventory.IsGone(err)
	declaredFlatElsewhere := slices.ContainsFunc(content.Uses, func(use api.VolumeUse) bool {
		return use.Part == api.PartDisk && len(use.Backing) == 0
	})
	return wasOverlay || backingIsGone || declaredFlatElsewhere
}

// needsDeclaredChain reports whether a guest has last run with a chain that the header did not name. The header then proves nothing.
func needsDeclaredChain(content storage.Volume) bool {
	link, found, err := storage.LinkOf(content.Volume)
	return err == nil && found && !link.InHeader
}

// declaredBacking returns the images that any definition declares below the volume.
func (k volumeFlatten) declaredBacking(content storage.Volume) []string {
	var names []string
	for _, use := range content.Uses {
		for _, image := range use.Backing {
			name := k.imageName(image.Path)
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// imageName returns "vg/lv" for the path of a volume, and any other path unchanged.
func (k volumeFlatten) imageName(path string) string {
	ref, isLV, _ := k.Resolver.Resolve(domain.Source{Path: path}) //nolint:errcheck // an unresolved image keeps its path
	if isLV && ref.VG != "" {
		return ref.VG + "/" + ref.LV
	}
	return path
}

// checkReadable refuses a chain that qemu-img cannot read as the guest does, or that the caller may not read.
func (k volumeFlatten) checkReadable(ctx context.Context, content storage.Volume) error {
	if err := k.checkDeclared(ctx, content); err != nil {
		return err
	}
	if !needsCopy(content) {
		return nil
	}

	for _, layer := range content.Backing {
		if needsLibvirt(layer, secretOf(content.Image.Encryption)) {
			return refuse.Unsupported("the backing chain of %s contains %s, whose location, format or secret only libvirt supports; "+
				"flatten the volume while its guest runs", content.Name(), layerName(layer))
		}
		if k.managed(ctx, layer) {
			continue
		}
		// A header can name any file on the host.
		if _, err := k.UserFiles().SourceFile(ctx, layer.Path); err != nil {
			return api.Errorf(api.KindOf(err), "cannot read the backing image of %s: %v", content.Name(), err)
		}
	}

	_, err := passphrase(ctx, k.Deps, content, "flatten")
	return err
}

// needsLibvirt reports whether the job cannot open a backing image. The job has only topSecret, the secret of the top image.
func needsLibvirt(layer storage.Layer, topSecret string) bool {
	plainLocation := layer.Path != "" && !layer.Sliced && !layer.Header.External
	plainFormat := layer.Format == storage.Raw || layer.Format == storage.Qcow2
	secret := secretOf(layer.Encryption)
	otherSecret := secret != "" && secret != topSecret
	return !plainLocation || !plainFormat || otherSecret
}

// checkDeclared refuses a declared chain that the headers contradict, because it may lack a layer or have an old one.
func (k volumeFlatten) checkDeclared(ctx context.Context, content storage.Volume) error {
	if content.Image.Header.Backing == "" || content.LinkErr != nil { // Describe has supplied the chain of an unflushed pull
		return nil
	}
	top := domain.Source{Path: content.Image.Path, Format: content.Image.Format}
	chain, err := k.Engine.Chain(ctx, domain.Disk{Source: top})
	if err != nil {
		return nil //nolint:nilerr // a header that names a missing image contradicts nothing
	}

	// A definition may continue the chain below the last image that the headers name.
	inHeaders := layerNames(chain[1:])
	declared := layerNames(content.Backing)
	if len(declared) >= len(inHeaders) && slices.Equal(declared[:len(inHeaders)], inHeaders) {
		return nil
	}
	return refuse.InUse("the image headers of %s name the backing chain %q, but a guest's definition declares %q; "+
		"correct or remove its <backingStore> with %s", content.Name(), inHeaders, declared, api.Advise("virsh edit"))
}

// managed reports whether a layer is a volume in a managed VG.
func (k volumeFlatten) managed(ctx context.Context, layer storage.Layer) bool {
	if layer.Volume == "" {
		return false
	}
	_, err := k.Engine.Lookup(ctx, layer.Volume)
	return api.KindOf(err) != api.KindOutOfScope
}

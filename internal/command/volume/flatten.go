package volume

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// volumeFlatten implements volume.flatten. A block pull or a job copies into the volume what it reads from its backing
// chain, and removes the backing image from its header last. The content of the disk is the same at every instant, so
// an interrupted command needs no rollback, and repeating it completes whatever is missing.
type volumeFlatten struct{ deps.Deps }

// flattenPlan is the stored plan.
type flattenPlan struct {
	api.FlattenArgs
	ID  model.VolumeID `json:"id"`
	Old int64          `json:"old"` // size of the volume before
	// Backing is the chain, nearest first, as "vg/lv" or paths. It is empty if there is nothing to copy.
	Backing []string `json:"backing,omitempty"`
	// Stale are the images that some definition still declares below a volume that is flat already.
	Stale []string `json:"stale,omitempty"`
	// Linked is set if the header names a backing image. Otherwise only a definition declares the chain.
	Linked bool       `json:"linked,omitempty"`
	Bytes  int64      `json:"bytes,omitempty"` // upper bound for the data to copy
	User   *deps.User `json:"user,omitempty"`  // the guest that runs with the volume
	PID    int        `json:"pid,omitempty"`   // of its QEMU
	// Link is the backing image as the header names it, for relink.
	Link api.Image `json:"link,omitzero"`
	// Protected is set if a tag keeps the backing image from being deleted.
	Protected bool `json:"protected,omitempty"`
	// Recorded is set if the pull begins only with a storage.Link, which then replaces Link and Protected.
	Recorded bool `json:"recorded,omitempty"`
}

func (k volumeFlatten) Place(ctx context.Context, a api.FlattenArgs) (string, error) {
	return k.HomeOf(ctx, a.Volume), nil // that host has the guest's secrets and backing files
}

func (k volumeFlatten) Plan(ctx context.Context, a api.FlattenArgs) (command.Plan, error) {
	v, err := k.Engine.Lookup(ctx, a.Volume)
	if err = cmp.Or(deps.CheckBandwidth(a.Bandwidth), err); err != nil {
		return command.Plan{}, err
	}
	a.Volume = v.Name()
	p := flattenPlan{FlattenArgs: a, ID: v.ID, Old: v.Size, Protected: len(backingTags(v)) > 0, Recorded: true}
	if p.User, err = k.UserOf(v); err != nil {
		return command.Plan{}, err
	}
	content, err := k.flattenable(ctx, p, v)
	if err == nil && p.User == nil {
		err = k.UnlessRetained(ctx, v, k.Engine.Free(ctx, activation.Work{}, v, model.RoleWritable))
		if err == nil {
			err = k.checkReadable(ctx, content)
		}
	}
	if err == nil && needsCopy(content) {
		p.Backing, p.Linked, p.Bytes = layerNames(content.Backing), content.Image.Header.Backing != "", k.backingData(ctx, content)
		p.Link = api.Image{Path: content.Image.Header.Backing, Format: content.Image.Header.BackingFormat}
		if len(content.Backing) > 0 {
			p.Link.Format = cmp.Or(p.Link.Format, content.Backing[0].Format)
		}
		err = k.checkRoom(ctx, p, content)
	} else if err == nil {
		p.Stale = k.declaredBacking(content)
	}
	if err != nil {
		return command.Plan{}, err
	}
	out := command.Plan{Targets: []command.Target{deps.VolumeTarget(v, false)}, Volumes: []api.PlannedVolume{p.describe()}, Backend: p.copies(), Once: true}
	if p.User != nil {
		out.Targets = append(out.Targets, deps.GuestTarget(p.User.UUID, p.User.Guest))
		now, unread := k.Local().Running(p.User.Guest)
		if unread != nil {
			return command.Plan{}, unread
		}
		p.PID = now.PID
	}
	out.Record = p
	return out, nil
}

// needsCopy is also true if a definition hides the backing image that the header names.
func needsCopy(v storage.Volume) bool { return len(v.Backing) > 0 || v.Image.Header.Backing != "" }

func (p flattenPlan) copies() bool { return len(p.Backing) > 0 || p.Linked }

func (p flattenPlan) former() []string { return slices.Concat(p.Backing, p.Stale) }

func (p flattenPlan) describe() api.PlannedVolume {
	v := api.PlannedVolume{Volume: p.Volume, To: p.Volume, Tier: api.TierStays, Reason: "it has no backing image"}
	if len(p.Backing) > 0 {
		v.Tier, v.Bytes, v.Reason = api.TierFull, p.Bytes, "the data of "+strings.Join(p.Backing, ", ")+" is copied into it"
	}
	if p.User != nil {
		v.Guest, v.Disk = p.User.Guest, p.User.Target
	}
	return v
}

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

// backingData returns an upper bound for the data that the chain adds to the volume.
func (k volumeFlatten) backingData(ctx context.Context, v storage.Volume) (data int64) {
	for _, l := range v.Backing {
		size := k.Sizer().LayerData(ctx, l.Volume, l.Format, v.VirtualSize(), v.Image.Header.Options)
		if l.Format == deps.FormatQcow2 && l.Header.Size > 0 {
			size = min(size, l.Header.Size)
		}
		if backupdir.IDOf(l.Path) != "" { // it is not compressed
			f, err := k.Files.Stat(ctx, l.Path)
			tolerate.Log(ctx, "read the size of a backup", err) // the copy reports an error
			size = min(size, f.Size)
		}
		data += size
	}
	return min(data, v.VirtualSize())
}

// room returns the size that the volume needs. Nothing extends it while qemu-img writes, and a block pull can outrun
// the extension monitor.
func (k volumeFlatten) room(ctx context.Context, p flattenPlan, v storage.Volume) (int64, error) {
	virtual, options := v.VirtualSize(), v.Image.Header.Options
	full, err := k.Sizer().VolumeSize(ctx, deps.FormatQcow2, virtual, 0, options...)
	if full += deps.KeySpace(v.Image); err != nil || !v.Thin() {
		return full, err
	}
	added, err := k.Sizer().ImageSize(ctx, virtual, p.Bytes, options)
	need := k.Sizer().ImageEnd(ctx, v.Volume) + added
	if err == nil && p.User != nil { // the guest keeps writing
		written, unread := k.Virt.Written(ctx, p.User.UUID, p.User.Target)
		tolerate.Log(ctx, "determine how much a guest has written", unread) // the pull fails safely if it runs out of space
		need, err = k.Sizer().ThinSize(ctx, v.VG, virtual, max(need, written+added))
	}
	return min(need, full), err
}

func (k volumeFlatten) checkRoom(ctx context.Context, p flattenPlan, v storage.Volume) error {
	need, err := k.room(ctx, p, v)
	if err != nil {
		return err
	}
	extent, free, err := k.Engine.ExtentSize(ctx, v.VG)
	if need = deps.RoundUp(need, extent) - v.Size; err == nil && need > free {
		return k.Sizer().NoRoom(ctx, v.VG, need, free)
	}
	return err
}

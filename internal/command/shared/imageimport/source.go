package imageimport

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/libvirt/domain"
)

// planChain adds the source and its backing chain to the plan, and returns the description of the source.
func (k Planner) planChain(ctx context.Context, p *Plan) (imagefile.Description, error) {
	top, err := k.addImage(ctx, p, p.Source, p.Format)
	for above := top; err == nil && above.Header.Backing != ""; {
		above, err = k.addBacking(ctx, p, above)
	}
	return top, err
}

func (k Planner) addImage(ctx context.Context, p *Plan, path, format string) (imagefile.Description, error) {
	f, err := k.IdleFile(ctx, path)
	if err != nil {
		return imagefile.Description{}, err
	}
	if slices.ContainsFunc(p.Images, func(i imagefile.Image) bool { return i.File.Path == f.Path }) {
		return imagefile.Description{}, refuse.BadRequest("the backing chain of %s contains a loop; repair it with %s",
			p.Source, api.Advise("qemu-img rebase -u"))
	}
	d, err := imagefile.Inspect(ctx, k.Files, f, format, func(role, name string) (hostfile.File, error) {
		path, err := p.external(f, role, name)
		if err != nil {
			return hostfile.File{}, err
		}
		return k.IdleFile(ctx, path)
	})
	d.File.Untrusted = d.Format != storage.Raw && !command.ByRoot(ctx)
	p.Images = append(p.Images, d.Image)
	return d, err
}

// addBacking returns an empty description if the rest of the chain is on managed volumes.
func (k Planner) addBacking(ctx context.Context, p *Plan, above imagefile.Description) (d imagefile.Description, _ error) {
	path, err := p.external(above.File, "backing file", above.Header.Backing)
	if err != nil {
		return d, err
	}
	format := above.Header.BackingFormat
	if !imagefile.Supported(format) { // a guest may have written a header to a raw backing file
		return d, refuse.Unsupported("%s declares no supported format for its backing file; set it with %s",
			above.File.Path, api.Advise("qemu-img rebase -u -F"))
	}

	d, err = k.addLayer(ctx, p, path, format)
	if err != nil {
		return d, api.Errorf(api.KindOf(err), "backing file of %s: %v", above.File.Path, err)
	}
	return d, nil
}

// addLayer adds a backing file, or a managed volume with its own chain.
func (k Planner) addLayer(ctx context.Context, p *Plan, path, format string) (d imagefile.Description, _ error) {
	v, managed, err := k.managedVolume(ctx, path)
	if err != nil {
		return d, err
	}
	if managed {
		_, err := k.addTemplates(ctx, p, v, format)
		return d, err
	}

	d, err = k.addImage(ctx, p, path, format)
	if d.Header.Keys.Length > 0 {
		return d, refuse.Unsupported("%s is encrypted; merge the chain with %s first", path, api.Advise("qemu-img convert"))
	}
	return d, err
}

func (k Planner) addTemplates(ctx context.Context, p *Plan, v model.Volume, format string) (storage.Volume, error) {
	content, err := k.Sources().Describe(ctx, v, format, storage.Clone)
	if err != nil {
		return content, err
	}
	if err := k.Sources().Readable(ctx, v, true); err != nil {
		return content, err
	}
	p.Chain, err = k.Admission().AdmitPortable(ctx, content)
	if err != nil {
		return content, err
	}

	for _, l := range content.Layers() {
		v, err := k.Engine.Lookup(ctx, l.Volume)
		if err != nil {
			return content, err
		}
		p.Templates = append(p.Templates, template{v.Name(), v.ID, l.Format})
	}
	return content, nil
}

// external returns the path of a file that an image names, if the request allows it.
func (p Plan) external(image hostfile.File, role, name string) (string, error) {
	first, _, _ := strings.Cut(name, "/")
	switch {
	case !p.AllowExternal:
		return "", refuse.BadRequest("%s names the %s %q; if you trust the image, repeat the command as root with --allow-external",
			image.Path, role, name)
	case name == "" || strings.Contains(first, ":"): // a protocol such as nbd: or json:
		return "", refuse.Unsupported("the %s %q of %s is not a local file; make the image self-contained with %s first",
			role, name, image.Path, api.Advise("qemu-img convert"))
	case filepath.IsAbs(name):
		return name, nil
	}
	return filepath.Dir(image.Path) + "/" + name, nil
}

// IdleFile resolves a source that nothing is writing to. A managed volume must not be read without its lock.
func (k Planner) IdleFile(ctx context.Context, path string) (hostfile.File, error) {
	f, fileErr := k.UserFiles().SourceFile(ctx, path)
	v, managed, err := k.managedVolume(ctx, cmp.Or(f.Path, path))
	if managed {
		return f, refuse.BadRequest("%s is the managed volume %s; use %s",
			path, v.Name(), api.Advise("virtlvm volume copy %s VG/LV", v.Name()))
	}
	if err := cmp.Or(fileErr, err); err != nil {
		return f, err
	}
	return f, k.Files.Idle(ctx, f)
}

func (k Planner) managedVolume(ctx context.Context, path string) (v model.Volume, managed bool, err error) {
	if !strings.HasPrefix(path, "/dev/") {
		return v, false, nil
	}
	if name, err := os.ReadFile(k.Resolver.Root + "/sys/block/" + strings.TrimPrefix(path, "/dev/") + "/dm/name"); err == nil {
		path = "/dev/mapper/" + strings.TrimSpace(string(name)) // /dev/dm-N would resolve to a UUID only
	}
	ref, isLV, err := k.Resolver.Resolve(domain.Source{Path: path})
	if err != nil || !isLV {
		return v, false, err
	}
	v, err = k.Engine.Lookup(ctx, ref.VG+"/"+ref.LV)
	if api.KindOf(err) == api.KindOutOfScope {
		return v, false, nil
	}
	return v, err == nil, err
}

package backupdir

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

// Level is the thoroughness of a Checker.
type Level int

// Levels of checking.
const (
	Headers  Level = iota // manifests, file sizes and image headers
	Contents              // also checksums; for jobs only
)

// Backup is a backup that has passed a check.
type Backup struct {
	Manifest
	Chains []Chain // in the order of Disks
}

// Chain is a disk with its images, newest first.
type Chain struct {
	Disk
	Images []imagefile.Description
}

// Checker checks backups. It reads each file once, however many backups depend on it.
type Checker struct {
	repo      Repo
	level     Level
	manifests memo[Manifest]
	images    memo[imagefile.Description]
}

type memo[T any] map[string]func() (T, error)

func (m memo[T]) get(key string, compute func() (T, error)) (T, error) {
	if m[key] == nil {
		value, err := compute()
		m[key] = func() (T, error) { return value, err }
	}
	return m[key]()
}

// Checker returns a new Checker.
func (r Repo) Checker(level Level) Checker {
	return Checker{r, level, memo[Manifest]{}, memo[imagefile.Description]{}}
}

func mismatch(path string) error { return refuse("%s is damaged: its checksum does not match", path) }

// Open checks a backup and the images that it depends on. A readable manifest is returned despite an error.
func (c Checker) Open(ctx context.Context, id string) (Backup, error) {
	b, problems := c.check(ctx, id)
	return b, cmp.Or(problems...)
}

// Verify returns an error that names each bad file and the backups that it affects.
func (c Checker) Verify(ctx context.Context, ids []string) error {
	affected := map[string][]string{}
	for _, id := range ids {
		_, problems := c.check(ctx, id)
		for _, p := range problems {
			affected[p.Error()] = append(affected[p.Error()], id)
		}
	}
	if len(affected) == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	var lines []string
	for _, p := range slices.Sorted(maps.Keys(affected)) {
		lines = append(lines, fmt.Sprintf("%s (affects %s)", p, strings.Join(slices.Compact(affected[p]), ", ")))
	}
	return refuse("%s", strings.Join(lines, "; "))
}

func (c Checker) load(ctx context.Context, id string) (Manifest, error) {
	return c.manifests.get(id, func() (Manifest, error) { return c.repo.Load(ctx, id) })
}

func (c Checker) check(ctx context.Context, id string) (Backup, []error) {
	m, err := c.load(ctx, id)
	if err != nil {
		return Backup{}, []error{err}
	}
	chains, problems := c.chains(ctx, m)
	return Backup{m, chains}, append(problems, c.attachments(ctx, m)...)
}

func (c Checker) attachments(ctx context.Context, m Manifest) (problems []error) {
	files := m.attachments()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := c.file(ctx, name, files[name]); err != nil {
			problems = append(problems, err)
		}
	}
	return problems
}

func (c Checker) chains(ctx context.Context, m Manifest) (chains []Chain, problems []error) {
	for _, d := range m.Disks {
		images, bad := c.chain(ctx, m.ID, d)
		chains, problems = append(chains, Chain{d, images}), append(problems, bad...)
	}
	return chains, problems
}

func (c Checker) chain(ctx context.Context, id string, d Disk) (images []imagefile.Description, problems []error) {
	for range MaxDepth {
		name := ImageName(id, d.Target)
		image, err := c.images.get(name, func() (imagefile.Description, error) { return c.image(ctx, name, d) })
		if images = append(images, image); err != nil {
			problems = append(problems, err)
		}
		if d.Parent == "" {
			return images, problems
		}
		parent, err := c.load(ctx, d.Parent)
		below, found := parent.Disk(d.Target)
		if !found || below.Encrypted() != d.Encrypted() {
			return nil, append(problems, cmp.Or(err, refuse("backup %s has no matching base for %s", d.Parent, c.repo.path(name))))
		}
		id, d = parent.ID, below
	}
	return nil, append(problems, refuse("the chain of disk %s has more than %d images", d.Target, MaxDepth))
}

func (c Checker) file(ctx context.Context, name string, want Checksum) error {
	f, err := c.repo.stat(ctx, name)
	switch {
	case err != nil:
		return err
	case f.Size != want.Size:
		return refuse("%s is damaged: it has %d bytes instead of %d", f.Path, f.Size, want.Size)
	case c.level == Headers:
		return nil
	}
	if got, err := c.repo.checksum(ctx, f); err != nil || got != want {
		return cmp.Or(err, mismatch(f.Path))
	}
	return nil
}

func (c Checker) image(ctx context.Context, name string, d Disk) (imagefile.Description, error) {
	image, err := c.repo.inspect(ctx, name)
	if err := cmp.Or(c.file(ctx, name, d.Checksum), err); err != nil {
		return image, err
	}
	var backing string
	if d.Parent != "" {
		backing = ImageName(d.Parent, d.Target)
	}
	switch h := image.Header; {
	case h.Backing != backing || backing != "" && h.BackingFormat != storage.Qcow2:
		return image, refuse("%s is damaged: its backing file is %q instead of the qcow2 image %q", image.File.Path, h.Backing, backing)
	case h.Size != d.VirtualSize || h.Keys.Length > 0 != d.Encrypted():
		return image, refuse("%s is damaged: its virtual size or encryption differs from the manifest", image.File.Path)
	}
	return image, nil
}

func (r Repo) inspect(ctx context.Context, name string) (imagefile.Description, error) {
	f, err := r.stat(ctx, name)
	if err != nil {
		return imagefile.Description{}, err
	}
	return imagefile.Inspect(ctx, r.FS, f, storage.Qcow2, func(role, name string) (hostfile.File, error) {
		return hostfile.File{}, refuse("%s is not a backup image: it refers to the %s %q", f.Path, role, name)
	})
}

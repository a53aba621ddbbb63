package backupdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// Level is the thoroughness of a Checker.
type Level int

// Levels of checking.
const (
	Structure Level = iota // manifests, file sizes and image headers
	Headers                // also the damage that a verification has found
	Contents               // the structure and the checksums; for jobs only
)

// Backup is a backup that has passed a check.
type Backup struct {
	Manifest
	Chains []Chain // in the order of Disks
}

// Chain finds a disk by its target. The result is zero if the backup does not contain it.
func (b Backup) Chain(target string) Chain {
	if i := slices.IndexFunc(b.Chains, func(c Chain) bool { return c.Target == target }); i >= 0 {
		return b.Chains[i]
	}
	return Chain{}
}

// Chain is a disk with its images, newest first.
type Chain struct {
	Disk
	Images []Link
}

// HasCompressed reports whether any of the images is compressed.
func (c Chain) HasCompressed() bool { return slices.ContainsFunc(c.Images, Link.Compressed) }

// Link is the image of a disk in one backup.
type Link struct {
	ID string // of the backup
	Disk
	File   hostfile.File
	Header storage.Header

	retired bool // as in Manifest
}

func (l Link) name() string { return ImageName(l.ID, l.Target) }

// Checker checks backups. It reads each file once, however many backups depend on it.
type Checker struct {
	repo      Repo
	level     Level
	manifests memo[Manifest]
	images    memo[Link]
	contents  memo[struct{}]
	// thorough names the files whose contents are checked at any level.
	thorough map[string]bool
	listing  memo[[]string]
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
	return Checker{r, level, memo[Manifest]{}, memo[Link]{}, memo[struct{}]{}, map[string]bool{}, memo[[]string]{}}
}

// ErrDamaged is the cause of an error about a file whose content differs from its checksum.
var ErrDamaged = errors.New("is damaged")

// DamageError is ErrDamaged for one file.
type DamageError struct{ Name string }

func (e DamageError) Error() string { return e.Name + " is damaged" }
func (DamageError) Unwrap() error   { return ErrDamaged }

// Damaged returns the error for a damaged file. where describes it to the user.
func Damaged(name, where, why string) error {
	return api.WrapError(api.KindBadRequest, where+" is damaged: "+why, DamageError{name})
}

// WrongChecksum is the usual reason for Damaged.
const WrongChecksum = "its checksum does not match"

func mismatch(path string) error { return Damaged(filepath.Base(path), path, WrongChecksum) }

// Open checks a backup and the images that it depends on. A readable manifest is returned despite an error.
func (c Checker) Open(ctx context.Context, id string) (Backup, error) {
	b, problems := c.check(ctx, id)
	return b, cmp.Or(problems...)
}

// OpenDisk is Open for one disk, unless target is empty. It ignores damage to the other files.
func (c Checker) OpenDisk(ctx context.Context, id, target string) (Backup, error) {
	if target == "" {
		return c.Open(ctx, id)
	}
	m, err := c.repo.Load(ctx, id)
	d, found := m.Disk(target)
	if !found {
		return Backup{}, cmp.Or(err, refuse("it does not contain a disk %q", target))
	}
	images, problems := c.chain(ctx, m, d)
	return Backup{m, []Chain{{d, images}}}, cmp.Or(problems...)
}

// Verify returns an error that names each bad file and the backups that it affects.
func (c Checker) Verify(ctx context.Context, ids []string) error {
	affected := map[string][]string{}
	for _, id := range ids {
		_, problems := c.check(ctx, id)
		for _, p := range problems {
			if api.KindOf(p) == api.KindUnknown { // a timeout is no damage
				return cmp.Or(ctx.Err(), p)
			}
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

// KnownDamage is Verify without reading the images. A running prune can look like damage, so that is confirmed under the
// directory's lock. If the lock is not free soon, the error has api.KindUnknown.
func (r Repo) KnownDamage(ctx context.Context, ids []string) error {
	const patience = 15 * time.Second
	if err := r.Checker(Headers).Verify(ctx, ids); err == nil || isUnknown(ctx, err) {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	unlock, err := r.Share(waiting)
	if err != nil {
		return api.WrapError(api.KindUnknown, err.Error(), err)
	}
	defer unlock()
	if ids, err = r.IDs(ctx); err != nil {
		return api.WrapError(api.KindUnknown, err.Error(), err)
	}
	return r.Checker(Headers).Verify(ctx, ids)
}

func (c Checker) load(ctx context.Context, id string) (Manifest, error) {
	return c.manifests.get(id, func() (Manifest, error) { return c.repo.loadAny(ctx, id) })
}

func (c Checker) check(ctx context.Context, id string) (Backup, []error) {
	m, err := c.load(ctx, id)
	if m.retired {
		_, err = c.repo.Load(ctx, id)
	}
	if err != nil {
		return Backup{}, []error{err}
	}
	chains, problems := c.chains(ctx, m)
	if c.repo.Salvage {
		return Backup{m, chains}, problems
	}
	return Backup{m, chains}, append(problems, c.attachments(ctx, m)...)
}

func (c Checker) attachments(ctx context.Context, m Manifest) (problems []error) {
	files := m.Attachments()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := c.file(ctx, name, files[name]); err != nil {
			problems = append(problems, err)
		}
	}
	return problems
}

func (c Checker) chains(ctx context.Context, m Manifest) (chains []Chain, problems []error) {
	for _, d := range m.Disks {
		images, bad := c.chain(ctx, m, d)
		chains, problems = append(chains, Chain{d, images}), append(problems, bad...)
	}
	return chains, problems
}

func (c Checker) chain(ctx context.Context, m Manifest, d Disk) (images []Link, problems []error) {
	if c.repo.Salvage {
		images, err := c.repo.salvageChain(ctx, m.ID, d)
		if err != nil {
			return nil, []error{err}
		}
		return images, nil
	}
	load := func(id string) (Manifest, error) { return c.load(ctx, id) }
	broken := Walk(m, d, load, func(m Manifest, d Disk) {
		name := ImageName(m.ID, d.Target)
		image, err := c.images.get(name, func() (Link, error) { return c.image(ctx, m, d) })
		if err == nil {
			err = c.content(ctx, name, func() error { return c.repo.verifyImage(ctx, image) })
		}
		if images = append(images, image); err != nil {
			problems = append(problems, err)
		}
	})
	if broken != nil {
		return nil, append(problems, broken)
	}
	return images, problems
}

// content verifies a file if the level requires that.
func (c Checker) content(ctx context.Context, name string, verify func() error) error {
	names, err := c.listing.get("", func() ([]string, error) { return c.repo.files(ctx) })
	switch _, marked := slices.BinarySearch(names, name+damagedSuffix); {
	case err != nil:
	case c.level == Contents || c.thorough[name]:
		_, err = c.contents.get(name, func() (struct{}, error) { return struct{}{}, c.repo.mark(ctx, name, verify()) })
		if err == nil && marked {
			c.repo.removeMark(ctx, name+damagedSuffix)
		}
	case c.level == Headers && marked:
		return Damaged(name, c.repo.path(name), WrongChecksum+", or a block is unreadable")
	}
	return err
}

// mark returns the result of a file's verification. It records damage, unless the directory is read-only.
func (r Repo) mark(ctx context.Context, name string, result error) error {
	damage, isDamage := errors.AsType[DamageError](result)
	isReadEachTime := idOf(name) == "" || strings.HasSuffix(name, ".json")
	if isDamage && damage.Name == name && !isReadEachTime {
		if _, err := r.create(ctx, name+damagedSuffix, nil, false); err != nil {
			api.Warn(ctx, api.WarnOther, "", "the damage is not recorded: %v", err)
		}
	}
	return result
}

// removeMark only warns, because the medium may be read-only, and the next command tries again.
func (r Repo) removeMark(ctx context.Context, name string) {
	if err := r.remove(ctx, name); err != nil {
		api.Warn(ctx, api.WarnOther, "", "an outdated mark remains: %v", err)
	}
}

func checkSize(f hostfile.File, want int64) error {
	if f.Size != want {
		return refuse("%s is damaged: it has %d bytes instead of %d", f.Path, f.Size, want)
	}
	return nil
}

func (c Checker) file(ctx context.Context, name string, want Checksum) error {
	f, err := c.repo.stat(ctx, name)
	if err == nil {
		err = checkSize(f, want.Size)
	}
	if err != nil {
		return err
	}
	return c.content(ctx, name, func() error { return c.repo.verifyFile(ctx, f, want) })
}

func (r Repo) verifyFile(ctx context.Context, f hostfile.File, want Checksum) error {
	var sum string
	err := r.access(ctx, filepath.Base(f.Path), func() (err error) {
		sum, _, err = r.FS.Checksum(ctx, f)
		return err
	})
	if err != nil || sum != want.SHA256 {
		return cmp.Or(err, mismatch(f.Path))
	}
	return nil
}

// verifyImage compares an image with its checksums.
func (r Repo) verifyImage(ctx context.Context, l Link) error {
	if l.Blocks == "" { // version 1
		return r.verifyFile(ctx, l.File, l.Checksum)
	}
	return r.eachSums(ctx, l, l.Size, func(image *hostfile.Handle, s sums) error {
		image.Direct() // the page cache would read ahead in small steps
		return r.compare(ctx, s, image, l, func(int) bool { return true })
	})
}

// image checks the size and the header of an image.
func (c Checker) image(ctx context.Context, m Manifest, d Disk) (Link, error) {
	l, err := c.repo.inspect(ctx, ImageName(m.ID, d.Target))
	l.ID = m.ID
	l.Disk = d
	l.retired = m.retired
	if m.retired { // a merge may have enlarged it
		d.Size, d.VirtualSize = max(d.Size, l.File.Size), max(d.VirtualSize, l.Header.Size)
	}
	if l.File.Inode != 0 {
		err = cmp.Or(checkSize(l.File, d.Size), err)
	}
	var backing string
	if d.Parent != "" {
		backing = ImageName(d.Parent, d.Target)
	}
	switch h := l.Header; {
	case err != nil:
	case h.Backing != backing || backing != "" && h.BackingFormat != storage.Qcow2:
		err = refuse("%s is damaged: its backing file is %q instead of the qcow2 image %q", l.File.Path, h.Backing, backing)
	case h.Size != d.VirtualSize || h.Keys.Length > 0 != d.Encrypted():
		err = refuse("%s is damaged: its virtual size or encryption differs from the manifest", l.File.Path)
	case d.Blocks != "":
		err = c.file(ctx, sumsName(m.ID, d.Target, d.Checksum), Checksum{Size: int64(blocksIn(l.Size)) * sumSize, SHA256: d.Blocks})
	}
	return l, err
}

// inspect returns the file and the header of an image.
func (r Repo) inspect(ctx context.Context, name string) (l Link, err error) {
	if l.File, err = r.stat(ctx, name); err != nil {
		return Link{}, err
	}
	length := int64(blockSize) // no backup has larger clusters
	if r.Salvage {
		length = pageSize
	}
	start, err := r.readStart(ctx, l.File, length)
	if err != nil {
		return l, err
	}
	switch l.Header, err = storage.ParseHeader(start, storage.Qcow2); {
	case err != nil:
		return l, refuse("%s is damaged: %v", l.File.Path, err)
	case l.Header.External:
		return l, refuse("%s is not a backup image: it refers to the data file %q", l.File.Path, l.Header.DataFile)
	case l.Header.Unrecognised != "":
		return l, refuse("%s is not a backup image: it has %s", l.File.Path, l.Header.Unrecognised)
	}
	return l, nil
}

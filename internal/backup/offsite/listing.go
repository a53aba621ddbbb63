package offsite

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
)

var (
	// partSize is the size of the files into which a larger image is divided. An interrupted upload loses at most one.
	partSize int64 = 4 << 30

	guestDirName = regexp.MustCompile(`^(.*)\.([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})$`)
	unsafeInName = regexp.MustCompile(`[^\w.-]|^\.`)
)

// label returns a guest's name as its directory has it.
func label(guest string) string {
	return fmt.Sprintf("%.60s", unsafeInName.ReplaceAllString(guest, "_"))
}

// Guest is the directory of a guest.
type Guest struct {
	Dir    string
	Label  string // its name at its first upload, as far as a file name can have it
	UUID   string
	Chains []Chain
}

// Chain is a directory with a full backup and its increments.
type Chain struct {
	Dir string
	IDs []string // of the backups that have a manifest, oldest first
	ownership
	// files has the versions of each file, oldest first.
	files map[string][]rclone.File
}

// Chain returns the one that has a backup.
func (g Guest) Chain(e backupdir.Entry) Chain {
	if i := slices.IndexFunc(g.Chains, func(c Chain) bool { return c.Dir == e.Dir }); i >= 0 {
		return g.Chains[i]
	}
	return Chain{}
}

// Guests lists all guests.
func (r Remote) Guests(ctx context.Context) ([]Guest, error) { return r.list(ctx, Root) }

// guest lists one guest, which need not have any chain.
func (r Remote) guest(ctx context.Context, uuid string) (Guest, error) {
	dirs, err := r.Dirs(ctx, Root)
	if err != nil {
		return Guest{}, err
	}
	var own []string
	for _, dir := range dirs {
		if match := guestDirName.FindStringSubmatch(path.Base(dir.Path)); match != nil && match[2] == uuid {
			own = append(own, dir.Path)
		}
	}
	found, err := r.list(ctx, own...)
	if len(found) == 0 {
		return Guest{UUID: uuid}, err
	}
	return found[0], nil
}

// list returns the guests that have chains in or below some directories.
func (r Remote) list(ctx context.Context, dirs ...string) (all []Guest, _ error) {
	chains := map[string][]rclone.File{}
	for _, dir := range dirs {
		files, err := r.Files(ctx, dir)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			chains[path.Dir(f.Path)] = append(chains[path.Dir(f.Path)], f)
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(chains)) {
		parent := path.Dir(dir)
		match := guestDirName.FindStringSubmatch(path.Base(parent))
		if match == nil || path.Dir(parent) != Root {
			continue
		}
		i := slices.IndexFunc(all, func(g Guest) bool { return g.UUID == match[2] })
		if i < 0 {
			i = len(all)
			all = append(all, Guest{Dir: parent, Label: match[1], UUID: match[2]})
		}
		all[i].Chains = append(all[i].Chains, chainOf(dir, chains[dir]))
	}
	return all, nil
}

func chainOf(dir string, files []rclone.File) Chain {
	c := Chain{Dir: dir, files: map[string][]rclone.File{}}
	for _, f := range files {
		name, _ := f.Name()
		c.files[name] = append(c.files[name], f)
	}
	for _, name := range c.names() {
		slices.SortFunc(c.files[name], func(a, b rclone.File) int {
			_, first := a.Name()
			_, second := b.Name()
			return cmp.Compare(first, second)
		})
		if id := backupdir.IDOf(name); id != "" && name == backupdir.ManifestName(id) {
			c.IDs = append(c.IDs, id)
		}
	}
	c.ownership = ownershipOf(c)
	return c
}

// ManifestPath returns the path in the remote of the manifest of one of the IDs.
func (c Chain) ManifestPath(id string) string { return c.files[backupdir.ManifestName(id)][0].Path }

func (c Chain) names() []string { return slices.Sorted(maps.Keys(c.files)) }

// has reports whether a file exists, apart from old versions.
func (c Chain) has(name string) bool { return slices.ContainsFunc(c.files[name], rclone.File.Current) }

// mentions reports whether a backup has any file in the chain.
func (c Chain) mentions(id string) bool {
	return slices.ContainsFunc(c.names(), func(name string) bool { return strings.HasPrefix(name, id) })
}

// part is a remote file with a range of a local one.
type part struct {
	name         string
	offset, size int64
}

func partsOf(name string, size int64) (all []part) {
	if size <= partSize {
		return []part{{name, 0, size}}
	}
	for offset := int64(0); offset < size; offset += partSize {
		all = append(all, part{fmt.Sprintf("%s.part%06d", name, offset/partSize), offset, min(partSize, size-offset)})
	}
	return all
}

// wholeName returns the name of the file that a part belongs to.
func wholeName(name string) string {
	whole, _, _ := strings.Cut(name, ".part")
	return whole
}

// find returns the oldest complete version of a part.
func (c Chain) find(p part) (_ rclone.File, found bool) {
	if i := slices.IndexFunc(c.files[p.name], func(f rclone.File) bool { return f.Size == p.size }); i >= 0 {
		return c.files[p.name][i], true
	}
	return rclone.File{}, false
}

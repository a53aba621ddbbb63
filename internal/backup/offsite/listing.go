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

// parseGuestDir returns the guest, without chains, of a directory that is named LABEL.UUID.
func parseGuestDir(dir string) (_ Guest, ok bool) {
	match := guestDirName.FindStringSubmatch(path.Base(dir))
	if match == nil {
		return Guest{}, false
	}
	return Guest{Dir: dir, Label: match[1], UUID: match[2]}, true
}

// Chain is a directory with a full backup and its increments.
type Chain struct {
	Dir string
	IDs []string // of the backups that have a manifest, oldest first
	ownership
	// files has the versions of each file, oldest first.
	files map[string][]rclone.File
}

// Chain returns the chain that has a backup, or the zero Chain.
func (g Guest) Chain(entry backupdir.Entry) Chain {
	for _, chain := range g.Chains {
		if chain.Dir == entry.Dir {
			return chain
		}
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
		if guest, ok := parseGuestDir(dir.Path); ok && guest.UUID == uuid {
			own = append(own, dir.Path)
		}
	}

	found, err := r.list(ctx, own...)
	if err != nil {
		return Guest{}, err
	}
	if len(found) == 0 {
		return Guest{UUID: uuid}, nil
	}
	return found[0], nil
}

// list returns the guests that have chains in or below some directories. Directories with the same UUID form one guest.
func (r Remote) list(ctx context.Context, dirs ...string) ([]Guest, error) {
	filesByDir := map[string][]rclone.File{}
	for _, dir := range dirs {
		files, err := r.Files(ctx, dir)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			parent := path.Dir(file.Path)
			filesByDir[parent] = append(filesByDir[parent], file)
		}
	}

	var all []Guest
	for _, chainDir := range slices.Sorted(maps.Keys(filesByDir)) {
		guest, ok := parseGuestDir(path.Dir(chainDir))
		if !ok || path.Dir(guest.Dir) != Root {
			continue
		}
		i := slices.IndexFunc(all, func(known Guest) bool { return known.UUID == guest.UUID })
		if i < 0 {
			i = len(all)
			all = append(all, guest)
		}
		all[i].Chains = append(all[i].Chains, chainOf(chainDir, filesByDir[chainDir]))
	}
	return all, nil
}

// chainOf describes a chain from the listing of its directory.
func chainOf(dir string, files []rclone.File) Chain {
	chain := Chain{Dir: dir, files: map[string][]rclone.File{}}
	for _, file := range files {
		name, _ := file.Name()
		chain.files[name] = append(chain.files[name], file)
	}

	for _, name := range chain.names() {
		slices.SortFunc(chain.files[name], compareVersions)
		if id := backupdir.IDOf(name); id != "" && name == backupdir.ManifestName(id) {
			chain.IDs = append(chain.IDs, id)
		}
	}
	chain.ownership = ownershipOf(chain)
	return chain
}

// compareVersions orders the versions of a file, oldest first.
func compareVersions(a, b rclone.File) int {
	_, first := a.Name()
	_, second := b.Name()
	return cmp.Compare(first, second)
}

// ManifestPath returns the path in the remote of the manifest of one of the IDs.
func (c Chain) ManifestPath(id string) string { return c.files[backupdir.ManifestName(id)][0].Path }

// names returns the sorted names of the files, including those that exist only as old versions.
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

// partsOf returns the remote files that store a local one. A file up to partSize keeps its name.
func partsOf(name string, size int64) []part {
	if size <= partSize {
		return []part{{name: name, size: size}}
	}

	var all []part
	for offset := int64(0); offset < size; offset += partSize {
		all = append(all, part{
			name:   fmt.Sprintf("%s.part%06d", name, offset/partSize),
			offset: offset,
			size:   min(partSize, size-offset),
		})
	}
	return all
}

// wholeName returns the name of the file that a part belongs to.
func wholeName(name string) string {
	whole, _, _ := strings.Cut(name, ".part")
	return whole
}

// find returns the oldest complete version of a part.
func (c Chain) find(wanted part) (_ rclone.File, found bool) {
	for _, version := range c.files[wanted.name] {
		if version.Size == wanted.size {
			return version, true
		}
	}
	return rclone.File{}, false
}

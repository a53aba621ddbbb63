// Package offsite copies backups to a remote and reads them there, as docs/reference/backups.md specifies. No remote file is
// changed, so its oldest version is the genuine one. The remote is untrusted: only names of the expected form are used.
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

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/rclone"
)

// Root is the directory of this format in a remote.
const Root = "virtlvm-1"

var (
	// partSize is the size of the files into which a larger image is divided. An interrupted upload loses at most one.
	partSize int64 = 4 << 30

	guestDirName = regexp.MustCompile(`^(.*)\.([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})$`)
	unsafeInName = regexp.MustCompile(`[^\w.-]|^\.`)
)

// damagedName is a file that ends a chain.
const damagedName = "damaged"

func refuse(format string, args ...any) error { return api.Errorf(api.KindBadRequest, format, args...) }

// label returns a guest's name as its directory has it.
func label(guest string) string {
	return fmt.Sprintf("%.60s", unsafeInName.ReplaceAllString(guest, "_"))
}

// Guest is the directory of a guest.
type Guest struct {
	Dir  string
	Name string // at its first upload, as far as a file name can have it
	UUID string
	// Chains are in the order of their first backups.
	Chains []Chain
}

// Chain is a directory with a full backup and its increments.
type Chain struct {
	Dir string
	IDs []string // of the backups that have a manifest, oldest first
	// files has the versions of each file, oldest first.
	files map[string][]rclone.File
}

// Selection selects guests by UUID or, if that is empty or not found, by name. The zero value selects all.
type Selection struct {
	Name string `json:"name,omitempty"`
	UUID string `json:"uuid,omitempty"`
}

// Find lists the selected guests of a remote.
func Find(ctx context.Context, r rclone.Remote, s Selection) ([]Guest, error) {
	if s == (Selection{}) {
		return read(ctx, r, Root)
	}
	dirs, err := r.Dirs(ctx, Root)
	var own, named []string
	for _, dir := range dirs {
		switch match := guestDirName.FindStringSubmatch(path.Base(dir.Path)); {
		case match == nil:
		case match[2] == s.UUID || match[2] == s.Name:
			own = append(own, dir.Path)
		case s.Name != "" && match[1] == label(s.Name):
			named = append(named, dir.Path)
		}
	}
	if own == nil {
		own = named
	}
	var all []Guest
	for i := 0; i < len(own) && err == nil; i++ {
		var found []Guest
		found, err = read(ctx, r, own[i])
		all = append(all, found...)
	}
	return merged(all), err
}

func read(ctx context.Context, r rclone.Remote, dir string) (all []Guest, _ error) {
	files, err := r.Files(ctx, dir)
	chains := map[string]Chain{}
	for _, f := range files {
		name, _ := f.Name()
		c := chains[path.Dir(f.Path)]
		if c.files == nil {
			c = Chain{Dir: path.Dir(f.Path), files: map[string][]rclone.File{}}
		}
		c.files[name] = append(c.files[name], f)
		chains[c.Dir] = c
	}
	for _, dir := range slices.Sorted(maps.Keys(chains)) {
		c, guest := chains[dir], path.Dir(dir)
		match := guestDirName.FindStringSubmatch(path.Base(guest))
		if match == nil || path.Dir(guest) != Root {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(c.files)) {
			slices.SortFunc(c.files[name], func(a, b rclone.File) int {
				_, first := a.Name()
				_, second := b.Name()
				return cmp.Compare(first, second)
			})
			if id := backupdir.IDOf(name); id != "" && name == backupdir.ManifestName(id) {
				c.IDs = append(c.IDs, id)
			}
		}
		all = append(all, Guest{guest, match[1], match[2], []Chain{c}})
	}
	return merged(all), err
}

// merged combines the entries of each guest.
func merged(parts []Guest) (all []Guest) {
	at := map[string]int{}
	for _, g := range parts {
		if i, known := at[g.UUID]; known {
			all[i].Chains = append(all[i].Chains, g.Chains...)
		} else {
			at[g.UUID], all = len(all), append(all, g)
		}
	}
	return all
}

// Entry is a backup in a remote.
type Entry struct {
	ID    string
	Chain Chain
}

// Entries lists the backups of a guest, oldest first. Of two copies of a backup, one that is known to be damaged comes first.
func (g Guest) Entries() (all []Entry) {
	for _, c := range g.Chains {
		for _, id := range c.IDs {
			all = append(all, Entry{id, c})
		}
	}
	slices.SortStableFunc(all, func(a, b Entry) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(len(b.Chain.files[damagedName]), len(a.Chain.files[damagedName])))
	})
	return all
}

// Damaged reports whether a verification has failed.
func (c Chain) Damaged() bool { return len(c.files[damagedName]) > 0 }

// View describes a backup from the listing alone.
func (g Guest) View(e Entry) api.Backup {
	b := api.Backup{ID: e.ID, Guest: g.Name, UUID: g.UUID, Created: backupdir.TimeOf(e.ID), Type: api.BackupIncremental}
	if e.ID == e.Chain.IDs[0] {
		b.Type = api.BackupFull
	}
	if e.Chain.Damaged() {
		b.Problem = "its chain has failed a verification"
	}
	for name, versions := range e.Chain.files {
		if strings.HasPrefix(name, e.ID) && strings.Contains(name, ".qcow2") {
			b.Size += versions[0].Size
		}
	}
	return b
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

// find returns the path of the oldest complete version of a part, or "".
func (c Chain) find(p part) string {
	if i := slices.IndexFunc(c.files[p.name], func(f rclone.File) bool { return f.Size == p.size }); i >= 0 {
		return c.files[p.name][i].Path
	}
	return ""
}

package guestfiles

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"

	"virtlvm/internal/api"
)

// maxTable limits the size of a guest's fstab and crypttab, in bytes.
const maxTable = 1 << 20

// tree is what the appliance has mounted.
type tree struct {
	Appliance
	filesystem string // as requested
	// gaps are the directories on which the guest mounts something that is not available, with the error for each. They would
	// otherwise pass for empty ones.
	gaps map[string]error
	// types are those of the mounted file systems, by their directories.
	types map[string]string
}

// mount returns the tree of a file system or, without one, that of the operating system.
func (r *Reader) mount(filesystem string) (*tree, error) {
	if r.tree != nil && r.tree.filesystem == filesystem {
		return r.tree, nil
	}
	r.tree = nil
	if err := r.Appliance.UnmountAll(); err != nil {
		return nil, err
	}
	root, isSystem, err := r.selectRoot(filesystem)
	if err != nil {
		return nil, err
	}
	if err := r.Appliance.Mount(root, "/"); err != nil {
		return nil, api.Errorf(api.KindUnsupported, "cannot mount %s: %s; restore the disk with 'virtlvm backup restore --disk' instead",
			root, api.OneLine(err.Error()))
	}
	t := &tree{Appliance: r.Appliance, filesystem: filesystem, gaps: map[string]error{}, types: map[string]string{"/": r.typeOf(root)}}
	if isSystem {
		if err := r.mountOthers(t); err != nil {
			return nil, err
		}
	}
	r.tree = t
	return t, nil
}

func (r *Reader) selectRoot(filesystem string) (device string, isSystem bool, _ error) {
	if filesystem != "" {
		if !slices.Contains(r.devices(false), filesystem) {
			return "", false, api.Errorf(api.KindNotFound, "it has no readable file system %q; %s", filesystem, r.remedy())
		}
		return filesystem, false, nil
	}
	roots, err := r.Appliance.Systems()
	if err != nil {
		return "", false, api.Errorf(api.KindUnsupported, "cannot inspect it: %s; %s", api.OneLine(err.Error()), r.remedy())
	}
	switch {
	case len(roots) == 1:
		return roots[0], true, nil
	case len(roots) > 1:
		return "", false, api.Errorf(api.KindBadRequest, "it has several operating systems; %s", r.remedy())
	case len(r.filesystems) == 1 && !r.filesystems[0].Locked:
		return r.filesystems[0].Device, false, nil
	}
	return "", false, api.Errorf(api.KindBadRequest, "no operating system was found; %s", r.remedy())
}

func (r *Reader) devices(locked bool) (devices []string) {
	for _, f := range r.filesystems {
		if f.Locked == locked {
			devices = append(devices, f.Device)
		}
	}
	return devices
}

// typeOf returns the type of a file system, or "".
func (r *Reader) typeOf(device string) string {
	for _, f := range r.filesystems {
		if f.Device == device {
			return f.Type
		}
	}
	return ""
}

// remedy says how to reach the file systems.
func (r *Reader) remedy() string {
	var ways []string
	if locked := r.devices(true); len(locked) > 0 {
		ways = append(ways, "specify the passphrase of "+strings.Join(locked, ", ")+" with --key-file")
	}
	if readable := r.devices(false); len(readable) > 0 {
		ways = append(ways, "select one of "+strings.Join(readable, ", ")+" with --filesystem")
	}
	return cmp.Or(strings.Join(ways, ", or "), "it has no known file system, so restore a disk with 'virtlvm backup restore --disk'")
}

// mountOthers mounts what the operating system has below its root, and records the gaps.
func (r *Reader) mountOthers(t *tree) error {
	entries, err := t.storedMounts()
	if err != nil {
		return err
	}
	sources, err := r.newResolver(t)
	if err != nil {
		return err
	}
	for _, dir := range slices.Sorted(maps.Keys(entries)) { // a parent comes first
		entry := entries[dir]
		resolved, err := t.Resolve(dir)
		if err != nil {
			resolved = dir // the mount fails too
		}
		if entry.isManual() && t.hasEntries(resolved) {
			t.gaps[resolved] = api.Errorf(api.KindBadRequest, "it is unknown whether the guest had mounted %q over the files in %q; %s",
				entry.source, dir, r.remedy())
			continue
		}

		device := sources.mountable(entry)
		if device != "" && t.Mount(device, resolved) == nil {
			t.types[resolved] = r.typeOf(device)
		} else if !entry.isManual() {
			t.gaps[resolved] = api.Errorf(api.KindBadRequest, "the guest mounts %q from %q, which is absent, locked or unreadable, "+
				"or is not identified by that name; %s", dir, entry.source, r.remedy())
		}
	}
	return nil
}

func (t *tree) hasEntries(dir string) bool {
	names, err := t.Names(dir)
	return err == nil && len(names) > 0
}

// mountEntry is a line of fstab(5).
type mountEntry struct {
	source, kind string
	options      []string
}

// isStored is false for proc, tmpfs and the like.
func (e mountEntry) isStored() bool {
	namedFreely := slices.Contains([]string{"overlay", "virtiofs", "9p", "zfs", "ceph"}, e.kind) || strings.HasPrefix(e.kind, "fuse")
	return namedFreely || strings.ContainsAny(e.source, "/=")
}

// isManual reports whether the guest mounts it only on request.
func (e mountEntry) isManual() bool {
	return slices.Contains(e.options, "noauto") && !slices.Contains(e.options, "x-systemd.automount")
}

// option returns the value of the last option with a name.
func (e mountEntry) option(name string) (value string, found bool) {
	for _, option := range slices.Backward(e.options) {
		if value, found := strings.CutPrefix(option, name+"="); found {
			return value, true
		}
	}
	return "", false
}

// storedMounts returns the mounts of stored data below the root, by their directories. Of several, the guest sees the last.
func (t *tree) storedMounts() (map[string]mountEntry, error) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	rows, err := t.readTable("/etc/fstab")
	entries := map[string]mountEntry{}
	for _, row := range rows {
		row = append(row, "", "") // the type and the options can be missing
		entry := mountEntry{source: unescape(row[0]), kind: row[2], options: strings.Split(unescape(row[3]), ",")}
		dir := path.Clean(unescape(row[1]))
		_, isRepeated := entries[dir]
		isAlternative := isRepeated && entry.isManual()
		isBelowRoot := path.IsAbs(dir) && dir != "/"
		if entry.isStored() && isBelowRoot && !isAlternative {
			entries[dir] = entry
		}
	}
	return entries, err
}

// readTable returns the lines of an optional file that have at least two fields.
func (t *tree) readTable(name string) (rows [][]string, _ error) {
	resolved, err := t.Resolve(name)
	if errors.Is(err, syscall.ENOENT) {
		return nil, nil
	}
	if err != nil {
		return nil, unreadable(name, err)
	}
	stat, err := t.Stat(resolved)
	if err != nil {
		return nil, unreadable(name, err)
	}
	table := file{resolved, stat}
	if table.kind() != api.FileRegular || table.Size > maxTable {
		return nil, fmt.Errorf("%s is not a table; select a file system with --filesystem", name)
	}
	var text strings.Builder
	if err := t.copyContent(table, &text); err != nil {
		return nil, err
	}
	for line := range strings.Lines(text.String()) {
		if fields := strings.Fields(line); len(fields) >= 2 && !strings.HasPrefix(fields[0], "#") {
			rows = append(rows, fields)
		}
	}
	return rows, nil
}

// gapAround returns the error of a gap that contains a path.
func (t *tree) gapAround(name string) error {
	return t.firstGap(func(dir string) bool { return contains(dir, name) })
}

// gapBelow returns the error of a gap that a path contains.
func (t *tree) gapBelow(name string) error {
	return t.firstGap(func(dir string) bool { return contains(name, dir) })
}

func (t *tree) firstGap(matches func(dir string) bool) error {
	for _, dir := range slices.Sorted(maps.Keys(t.gaps)) {
		if matches(dir) {
			return t.gaps[dir]
		}
	}
	return nil
}

// typeAt returns the type of the file system that has a resolved path.
func (t *tree) typeAt(name string) string {
	for _, dir := range slices.Backward(slices.Sorted(maps.Keys(t.types))) {
		if contains(dir, name) {
			return t.types[dir]
		}
	}
	return ""
}

// contains reports whether a clean path is dir or below it.
func contains(dir, name string) bool { return dir == "/" || strings.HasPrefix(name+"/", dir+"/") }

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
	t := &tree{Appliance: r.Appliance, filesystem: filesystem, gaps: map[string]error{}}
	if isSystem {
		if err := r.mountOthers(t, root); err != nil {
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
func (r *Reader) mountOthers(t *tree, root string) error {
	found, err := t.Mountpoints(root)
	if err != nil {
		return err
	}
	sources, required, err := t.storedMounts()
	if err != nil {
		return err
	}
	aliases, err := t.mapperAliases()
	if err != nil {
		return err
	}
	devices := maps.Clone(required)
	for dir, device := range found {
		devices[path.Clean(dir)] = device
	}
	delete(devices, "/")

	for _, dir := range slices.Sorted(maps.Keys(devices)) { // a parent comes first
		resolved, err := t.Resolve(dir)
		if err != nil {
			resolved = dir // the mount fails too
		}
		isMounted := !r.mistakes(sources[dir]) && t.Mount(cmp.Or(aliases[devices[dir]], devices[dir]), resolved) == nil
		if !isMounted && required[dir] != "" {
			t.gaps[resolved] = api.Errorf(api.KindBadRequest, "the guest mounts %q from %q, which is absent, locked or unreadable; %s",
				dir, required[dir], r.remedy())
		}
	}
	return nil
}

// storedMounts returns the sources of stored data by their directories, and those that the guest mounts at boot. See fstab(5).
func (t *tree) storedMounts() (sources, required map[string]string, _ error) {
	rows, err := t.readTable("/etc/fstab")
	sources = map[string]string{}
	required = map[string]string{}
	for _, row := range rows {
		isStored := strings.ContainsAny(row[0], "/=") // unlike proc and tmpfs
		isManual := len(row) > 3 && slices.Contains(strings.Split(row[3], ","), "noauto")
		if !isStored || !path.IsAbs(row[1]) {
			continue
		}
		dir := path.Clean(strings.ReplaceAll(row[1], `\040`, " "))
		sources[dir] = row[0]
		if !isManual {
			required[dir] = row[0]
		}
	}
	return sources, required, err
}

// mapperAliases returns the appliance's names of open LUKS devices by the guest's names. See crypttab(5).
func (t *tree) mapperAliases() (map[string]string, error) {
	const mapper = "/dev/mapper/"
	rows, err := t.readTable("/etc/crypttab")
	aliases := map[string]string{}
	for _, row := range rows {
		if uuid, found := strings.CutPrefix(row[1], "UUID="); found {
			aliases[mapper+row[0]] = mapper + mapperName(strings.Trim(uuid, `"`))
		}
	}
	return aliases, err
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

// contains reports whether a clean path is dir or below it.
func contains(dir, name string) bool { return dir == "/" || strings.HasPrefix(name+"/", dir+"/") }

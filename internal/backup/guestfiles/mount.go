package guestfiles

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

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
	kind := r.typeOf(root.device)
	if err := r.Appliance.Mount(root.mountable, "/"); err != nil {
		return nil, api.Errorf(api.KindUnsupported, "%s; restore the disk with 'virtlvm backup restore --disk' instead",
			cannotMount(root.mountable, kind, err))
	}
	t := &tree{Appliance: r.Appliance, filesystem: filesystem, gaps: map[string]error{}, types: map[string]string{"/": kind}}
	if root.isOSTree {
		if err := r.enterDeployment(t, root); err != nil {
			return nil, err
		}
	}
	if isSystem {
		if err := r.mountOthers(t); err != nil {
			return nil, err
		}
	}
	r.tree = t
	return t, nil
}

func (r *Reader) selectRoot(filesystem string) (_ system, isSystem bool, _ error) {
	if filesystem == "" {
		return r.onlySystem()
	}
	isSubvolume := slices.ContainsFunc(r.wholeFilesystems(), func(device string) bool {
		return r.typeOf(device) == typeBtrfs && strings.HasPrefix(filesystem, subvolumeOf(device, ""))
	})
	if !isSubvolume && !slices.Contains(r.devices(false), filesystem) {
		return system{}, false, api.Errorf(api.KindNotFound, "it has no readable file system %q; %s", filesystem, r.remedy())
	}
	return system{device: filesystem, mountable: filesystem}, false, nil
}

// wholeFilesystems returns the readable devices, without the subvolumes.
func (r *Reader) wholeFilesystems() []string {
	return slices.DeleteFunc(r.devices(false), func(device string) bool { return strings.HasPrefix(device, subvolumePrefix) })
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
	for _, dir := range t.parentsFirst(slices.Collect(maps.Keys(entries))) {
		entry := entries[dir]
		resolved, err := t.Resolve(dir)
		isMissing := err != nil
		if isMissing {
			resolved = dir
		}
		if entry.isManual() && t.hasEntries(resolved) {
			t.gaps[resolved] = api.Errorf(api.KindBadRequest, "it is unknown whether the guest had mounted %q over the files in %q; %s",
				entry.source, dir, r.remedy())
			continue
		}

		device := sources.mountable(entry)
		if device != "" && !isMissing && t.Mount(device, resolved) == nil {
			t.types[resolved] = r.typeOf(device)
			delete(t.gaps, resolved)
		} else if !entry.isManual() {
			t.gaps[resolved] = api.Errorf(api.KindBadRequest, "the guest mounts %q from %q, which is absent, locked or unreadable, "+
				"or is not identified by that name; %s", dir, entry.source, r.remedy())
		}
	}
	return nil
}

// parentsFirst orders mount points by where their links lead, as from /home to /var/home. Those that only another mount
// provides come last.
func (t *tree) parentsFirst(dirs []string) []string {
	const last = "\xff"
	places := map[string]string{}
	for _, dir := range dirs {
		resolved, err := t.Resolve(dir)
		if err != nil {
			resolved = last + dir
		}
		places[dir] = resolved
	}
	slices.SortFunc(dirs, func(a, b string) int { return cmp.Or(cmp.Compare(places[a], places[b]), cmp.Compare(a, b)) })
	return dirs
}

func (t *tree) hasEntries(dir string) bool {
	names, err := t.Names(dir)
	return err == nil && len(names) > 0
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

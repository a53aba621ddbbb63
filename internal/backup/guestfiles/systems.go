package guestfiles

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfs"
	"virtlvm/internal/base/limit"
)

const (
	typeBtrfs       = "btrfs"
	subvolumePrefix = "btrfsvol:"
	maxSubvolumes   = 10_000
)

// system is a file system or subvolume from which the guest can boot.
type system struct {
	device    string
	mountable string // the device, or one of its subvolumes
	isOSTree  bool
}

// survey is what the file systems have shown when they were mounted one after the other.
//
// The inspection of libguestfs is not used: it takes each snapshot and each container for an operating system, spends seconds on
// every one of them, and does not know OSTree.
type survey struct {
	systems    []system
	unnamed    []system                       // subvolumes that only a kernel's command line could select
	entries    []bootEntry                    // the default one of each boot loader that starts OSTree
	subvolumes map[string][]guestfs.Subvolume // by device
	problems   []string                       // about the file systems that cannot be mounted
}

func subvolumeOf(device, name string) string { return subvolumePrefix + device + "/" + name }

// findSystems surveys the file systems once. It leaves nothing mounted.
func (r *Reader) findSystems() (*survey, error) {
	if r.survey != nil {
		return r.survey, nil
	}
	s := &survey{subvolumes: map[string][]guestfs.Subvolume{}}
	type member struct{ device, uuid string }
	examined := map[string]member{} // the first device of each Btrfs, by the UUID of that
	for _, device := range r.wholeFilesystems() {
		top := device
		if r.typeOf(device) == typeBtrfs {
			tags, err := r.Appliance.Tags(device)
			if err != nil {
				return nil, err
			}
			top = subvolumeOf(device, "/")
			if first, found := examined[tags["UUID"]]; found && first.uuid != tags["UUID_SUB"] {
				s.subvolumes[device] = s.subvolumes[first.device]
				continue
			}
			examined[tags["UUID"]] = member{device, tags["UUID_SUB"]}
		}
		if err := r.Appliance.Mount(top, "/"); err != nil {
			s.problems = append(s.problems, cannotMount(device, r.typeOf(device), err))
			continue
		}
		if err := s.examine(&tree{Appliance: r.Appliance}, device, r.typeOf(device)); err != nil {
			return nil, fmt.Errorf("%s: %w", device, err)
		}
		if err := r.Appliance.UnmountAll(); err != nil {
			return nil, err
		}
	}
	if len(s.systems) == 0 {
		s.systems = s.unnamed
	}
	r.survey = s
	return s, nil
}

// examine adds what a mounted file system has.
func (s *survey) examine(t *tree, device, kind string) error {
	if kind == typeBtrfs {
		return s.examineBtrfs(t, device)
	}
	isOSTree := t.hasOSTree("/")
	if isOSTree || t.hasLinux("/") || t.hasWindows() {
		s.systems = append(s.systems, system{device: device, mountable: device, isOSTree: isOSTree})
	}
	return s.addBootEntry(t, "/")
}

// examineBtrfs takes a file system whose top level is mounted. Linux boots from the default subvolume, as on SUSE, or from one that
// its command line names, and then its fstab usually does too, as on Ubuntu and Fedora. The fstab in a snapshot names the original,
// or none.
func (s *survey) examineBtrfs(t *tree, device string) error {
	subvolumes, defaultID, err := t.Subvolumes("/")
	if err != nil {
		return err
	}
	if err := limit.Check(len(subvolumes), maxSubvolumes, "subvolumes"); err != nil {
		return fmt.Errorf("it %w", err)
	}
	subvolumes = append(subvolumes, guestfs.Subvolume{ID: guestfs.TopLevel, Path: "/"})
	s.subvolumes[device] = subvolumes

	for _, subvolume := range subvolumes {
		dir := path.Join("/", subvolume.Path)
		found := system{device: device, mountable: subvolumeOf(device, subvolume.Path), isOSTree: t.hasOSTree(dir)}
		isDefault := subvolume.ID == defaultID
		if isDefault {
			found.mountable = device
		}
		isRoot := found.isOSTree || (isDefault && t.hasLinux(dir))
		if !isRoot && t.hasLinux(dir) {
			fstab, err := t.readFstab(path.Join(dir, "etc/fstab"))
			if err != nil {
				return err
			}
			isRoot = mountsItself(fstab, subvolume)
			if defaultID == guestfs.TopLevel && slices.ContainsFunc(fstab, mountEntry.isUnnamedRoot) {
				s.unnamed = append(s.unnamed, found)
			}
		}
		if isRoot {
			s.systems = append(s.systems, found)
		}
		if found.isOSTree || isDefault || path.Base(dir) == "boot" {
			if err := s.addBootEntry(t, dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// mountsItself reports whether the fstab in a subvolume names that as the root.
func mountsItself(fstab []mountEntry, subvolume guestfs.Subvolume) bool {
	return slices.ContainsFunc(fstab, func(e mountEntry) bool {
		if e.dir != "/" {
			return false
		}
		if name, isNamed := e.option("subvol"); isNamed {
			return path.Join("/", name) == path.Join("/", subvolume.Path)
		}
		id, _ := e.option("subvolid")
		return id == strconv.FormatUint(subvolume.ID, 10)
	})
}

// isUnnamedRoot reports whether an entry mounts a Btrfs as the root, and leaves the subvolume open.
func (e mountEntry) isUnnamedRoot() bool {
	_, hasName := e.option("subvol")
	_, hasID := e.option("subvolid")
	return e.dir == "/" && e.kind == typeBtrfs && !hasName && !hasID
}

// has reports whether a file has one of some types. It does not follow a final link.
func (t *tree) has(name string, types ...int64) bool {
	stat, err := t.Stat(name)
	return err == nil && slices.Contains(types, stat.Mode&syscall.S_IFMT)
}

func (t *tree) hasLinux(dir string) bool {
	isConfigured := t.has(path.Join(dir, "etc/fstab"), syscall.S_IFREG) || t.has(path.Join(dir, "etc/hosts"), syscall.S_IFREG)
	return isConfigured && t.has(path.Join(dir, "etc"), syscall.S_IFDIR) && t.has(path.Join(dir, "bin"), syscall.S_IFDIR, syscall.S_IFLNK)
}

// hasWindows looks for the registry. Windows ignores the case of names, but the appliance does not.
func (t *tree) hasWindows() bool {
	dir := "/"
	for _, wanted := range []string{"windows", "system32", "config"} {
		names, err := t.Names(dir)
		i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, wanted) })
		if err != nil || i < 0 {
			return false
		}
		dir = path.Join(dir, names[i])
	}
	return true
}

// onlySystem returns the system that the guest boots. A backup with nothing but one file system needs none, and isSystem is false.
func (r *Reader) onlySystem() (_ system, isSystem bool, _ error) {
	s, err := r.findSystems()
	if err != nil {
		return system{}, false, api.Errorf(api.KindUnsupported, "cannot inspect it: %s; %s", api.OneLine(err.Error()), r.remedy())
	}
	switch {
	case len(s.systems) == 1:
		return s.systems[0], true, nil
	case len(s.systems) > 1:
		var roots []string
		for _, found := range s.systems {
			roots = append(roots, found.mountable)
		}
		return system{}, false, api.Errorf(api.KindBadRequest, "it has several operating systems; select one of %s with --filesystem",
			listOf(roots))
	case len(r.filesystems) == 1 && !r.filesystems[0].Locked && len(r.obstacles) == 0:
		device := r.filesystems[0].Device
		return system{device: device, mountable: device}, false, nil
	}
	return system{}, false, api.Errorf(api.KindBadRequest, "no operating system was found; %s", r.remedy())
}

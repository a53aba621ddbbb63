package appliance

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

func (s *reading) readProxmox(ctx context.Context) error {
	content, err := s.content(ctx, s.Descriptor)
	if err == nil {
		err = s.parse(content, parseProxmox)
	}
	if err != nil {
		return err
	}

	refs := []*reference{&s.variables}
	for i := range s.Disks {
		refs = append(refs, &s.Disks[i].ref)
	}
	files, failures := map[string]hostfile.File{}, map[string]error{}
	for _, ref := range refs {
		if ref.name == "" {
			continue
		}
		var format string
		files[ref.name], format, failures[ref.name] = s.findVolume(ref.name)
		ref.format = cmp.Or(format, ref.format)
		ref.isVolume = true
	}
	if err := s.inspect(ctx, func(volume string) (hostfile.File, error) { return files[volume], failures[volume] }); err != nil {
		return err
	}
	return s.checkDistinct()
}

// splitVolume splits STORAGE:NAME. A path has no storage.
func splitVolume(volume string) (id, name string) {
	if id, name, found := strings.Cut(volume, ":"); found && !path.IsAbs(volume) {
		return id, name
	}
	return "", volume
}

// findVolume finds a volume in the directory that its storage is mapped to, or else a copy of it. format is set if the copy has
// a further extension.
func (s *reading) findVolume(volume string) (f hostfile.File, format string, err error) {
	id, name := splitVolume(volume)
	if id != "" {
		name = ownName(name)
	}
	if dir := s.Storages[id]; dir != "" && isLocal(name) && s.External != nil {
		for _, candidate := range []string{name, "images/" + name, path.Base(name)} {
			if f, err = s.External(path.Join(dir, candidate)); api.KindOf(err) != api.KindNotFound {
				break
			}
		}
		return f, "", err
	}
	var copies []string
	base, namesake := path.Base(name), s.namesake(id, name)
	if slices.Contains(s.dir.names, id) {
		copies = append(copies, id+"/"+base)
	}
	if namesake == "" {
		copies = append(copies, base)
	}
	for _, candidate := range copies {
		for _, format := range []string{"", storage.Qcow2, storage.Raw} {
			if f, err = s.dir.find(s.Descriptor, strings.TrimSuffix(candidate+"."+format, ".")); api.KindOf(err) != api.KindNotFound {
				return f, format, err
			}
		}
	}
	id, base, namesake = printable(id), printable(base), printable(namesake)
	switch {
	case namesake != "":
		return f, "", invalid("%s has a volume %s on both of the storages %s and %s; "+
			"copy them to %s and %s, or map each storage with --storage NAME=DIR",
			s.Descriptor.Path, base, id, namesake, path.Join(s.dir.path, id, base), path.Join(s.dir.path, namesake, base))
	case id == "":
		return f, "", invalid("%s has the passed-through disk %q; copy its content to %s, or remove its line",
			s.Descriptor.Path, volume, path.Join(s.dir.path, base))
	}
	return f, "", invalid("%s names the disk %q; copy it to %s, or map its storage with --storage %s=DIR",
		s.Descriptor.Path, volume, path.Join(s.dir.path, base), id)
}

// namesake returns another unmapped storage that has a disk with the name of a volume. Proxmox numbers the volumes of each storage.
func (s *reading) namesake(id, name string) string {
	for _, d := range s.Disks {
		other, otherName := splitVolume(d.ref.name)
		if id != "" && other != "" && other != id && s.Storages[other] == "" && path.Base(otherName) == path.Base(name) {
			return other
		}
	}
	return ""
}

// ownName returns the name of a volume within its storage. That of a linked clone begins with the name of its template's volume:
// 9000/base-9000-disk-0.qcow2/123/vm-123-disk-0.qcow2 is in the directory 123.
func ownName(name string) string {
	if parts := strings.Split(name, "/"); len(parts) == 4 && strings.HasPrefix(parts[1], "base-") {
		return path.Join(parts[2:]...)
	}
	return name
}

// backingVolume returns the volume that a header of Proxmox names: that of a template, or of a snapshot in a volume chain. It
// returns "" for any other file, which an untrusted image must not lead to.
func backingVolume(volume, backing string) string {
	id, name := splitVolume(volume)
	below := path.Join(path.Dir(ownName(name)), backing)
	isProxmoxName := strings.HasPrefix(path.Base(below), "base-") || strings.HasPrefix(path.Base(below), "snap")
	if id == "" || !isProxmoxName || path.IsAbs(backing) || !isLocal(below) {
		return ""
	}
	return id + ":" + below
}

// addBacking follows the backing files of a Proxmox volume. It finds each like a volume, and never by the path in a header.
func (s *reading) addBacking(ctx context.Context, d *Disk) error {
	const deepest = 32
	above, volume := d.Image, d.ref.name
	for above.Header.Backing != "" {
		volume = backingVolume(volume, above.Header.Backing)
		if volume == "" || len(d.Backing) == deepest {
			return notSelfContained(above)
		}
		f, format, err := s.findVolume(volume)
		if err != nil {
			return api.Errorf(api.KindOf(err), "%s is a linked clone or has snapshots, so it needs its backing file: %v", above.File.Name(), err)
		}
		format = cmp.Or(format, above.Header.BackingFormat, imagefile.FormatByName(volume), storage.Raw)
		above, err = s.inspectImage(ctx, f, Disk{ref: reference{name: volume, format: format, isVolume: true}})
		if err != nil {
			return err
		}
		d.Backing = append(d.Backing, above)
	}
	return nil
}

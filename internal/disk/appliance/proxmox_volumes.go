package appliance

import (
	"context"
	"path"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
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
	files := map[string]hostfile.File{}
	for i, d := range s.Disks {
		f, format, err := s.findVolume(d.ref.name)
		if err != nil {
			return err
		}
		if files[d.ref.name] = f; format != "" {
			s.Disks[i].ref.format = format
		}
	}
	if err := s.inspect(ctx, func(volume string) (hostfile.File, error) { return files[volume], nil }); err != nil {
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

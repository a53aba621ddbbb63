package appliance

import (
	"context"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
)

// sourceDirectory is the directory or archive that contains a source. Nothing outside it can be opened through it.
type sourceDirectory struct {
	path string
	// names are the entries of a directory, or all members of an archive.
	names []string
	stat  func(name string) (hostfile.File, error)
}

// openDirectory lists a resolved path.
func (r Reader) openDirectory(ctx context.Context, dir string) (sourceDirectory, error) {
	stat := r.Stat
	if stat == nil {
		stat = r.Files.StatResolved
	}
	entries, err := r.Files.List(ctx, dir)
	f := sourceDirectory{path: dir}
	for _, e := range entries {
		f.names = append(f.names, e.Name())
	}
	f.stat = func(name string) (hostfile.File, error) {
		if slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == name && e.Type() == fs.ModeSymlink }) {
			return hostfile.File{}, invalid("%s is a symbolic link, which could lead out of the source; replace it with the file", path.Join(dir, name))
		}
		file, err := stat(ctx, path.Join(dir, name))
		if file.Device != 0 {
			return hostfile.File{}, invalid("%s is a block device; replace it with a file", file.Path)
		}
		return file, err
	}
	return f, err
}

// isLocal reports whether a name stays within its directory, also when Windows or QEMU interpret it.
func isLocal(name string) bool {
	first, _, _ := strings.Cut(name, "/")
	return filepath.IsLocal(name) && !slices.Contains(strings.Split(name, "/"), "..") && !strings.Contains(first, ":") &&
		!strings.ContainsFunc(name, func(r rune) bool { return r == '\\' || r == unicode.ReplacementChar || unicode.IsControl(r) })
}

// open returns the file that another one names. The name must match exactly.
func (f sourceDirectory) open(by hostfile.File, name string) (hostfile.File, error) {
	if !isLocal(name) {
		return hostfile.File{}, invalid("%s names %q, which is outside the source; only files beside it can be imported", by.Name(), name)
	}
	file, err := f.stat(f.relative(by, name))
	if api.KindOf(err) == api.KindNotFound {
		err = api.NewError(api.KindNotFound, by.Name()+" names \""+name+"\", which is missing; the source is incomplete or truncated, so copy it again")
	}
	return file, err
}

// relative returns the name within the directory of a file that another one names.
func (f sourceDirectory) relative(by hostfile.File, name string) string {
	if by.IsMember() {
		return path.Join(path.Dir(by.Member.Name), name)
	}
	return path.Join(strings.TrimPrefix(strings.TrimPrefix(path.Dir(by.Path), f.path), "/"), name)
}

// find is like open, but accepts a name that differs in case from exactly one file, as Windows and macOS do.
func (f sourceDirectory) find(by hostfile.File, name string) (hostfile.File, error) {
	file, err := f.open(by, name)
	if api.KindOf(err) == api.KindNotFound {
		if similar := f.matching(func(n string) bool { return strings.EqualFold(n, f.relative(by, name)) }); len(similar) == 1 {
			return f.stat(similar[0])
		}
	}
	return file, err
}

func (f sourceDirectory) matching(match func(name string) bool) []string {
	return slices.DeleteFunc(slices.Clone(f.names), func(name string) bool { return !match(name) })
}

// withExtension returns the names that have one of the extensions, without the metadata files that macOS adds.
func (f sourceDirectory) withExtension(extensions ...string) []string {
	return f.matching(func(name string) bool {
		return slices.Contains(extensions, extension(name)) && !strings.HasPrefix(path.Base(name), "._")
	})
}

// companions returns the names that differ from that of a file only in their extension.
func (f sourceDirectory) companions(of hostfile.File, ext string) []string {
	name := f.relative(of, path.Base(of.Path))
	if of.IsMember() {
		name = of.Member.Name
	}
	return f.matching(func(n string) bool { return strings.EqualFold(n, strings.TrimSuffix(name, path.Ext(name))+ext) })
}

func extension(name string) string { return strings.ToLower(path.Ext(name)) }

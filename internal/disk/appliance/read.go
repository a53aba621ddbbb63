package appliance

import (
	"cmp"
	"context"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
)

// Reader reads sources.
type Reader struct {
	Files *hostfile.FS
	// Stat, if set, replaces Files.StatResolved, to check that the caller may read each file of the source.
	Stat func(ctx context.Context, path string) (hostfile.File, error)
	// External, if set, opens a disk that a libvirt definition names outside its directory. It is called only if
	// nobody but root can have written the definition.
	External func(path string) (hostfile.File, error)
	// Storages maps the storages of a Proxmox configuration to directories, which are read through External.
	Storages map[string]string
}

// Read describes the source at a resolved path, which the caller may read. It inspects the headers of the
// images, but neither checks their content nor verifies their digests.
func (r Reader) Read(ctx context.Context, source string) (Guest, error) {
	dir, descriptor, err := r.locate(ctx, source)
	if err != nil {
		return Guest{}, err
	}
	s := reading{Reader: r, dir: dir, Guest: Guest{Descriptor: descriptor}}
	switch extension(cmp.Or(descriptor.Member.Name, descriptor.Path)) {
	case ".ovf":
		err = s.readOVF(ctx)
	case ".xml":
		err = s.readDomain(ctx)
	case ".conf":
		err = s.readProxmox(ctx)
	default:
		err = s.readVMX(ctx)
	}
	return s.Guest, err
}

var sourceExtensions = []string{".ova", ".ovf", ".vmx", ".vmtx", ".xml", ".conf"}

// locate finds the descriptor and the directory that contains it.
func (r Reader) locate(ctx context.Context, source string) (dir sourceDirectory, descriptor hostfile.File, err error) {
	isDir, err := r.Files.IsDirectory(ctx, source)
	if err != nil {
		return dir, descriptor, err
	}
	parent, name := path.Dir(source), path.Base(source)
	if isDir {
		parent = source
	} else if !slices.Contains(sourceExtensions, extension(name)) {
		if err := imagefile.CheckName(source); err != nil {
			return dir, descriptor, err
		}
		return dir, descriptor, invalid("%s is not an .ova, .ovf, .vmx, .xml or .conf file; for a disk image, use 'virtlvm guest create --image'", source)
	}
	if dir, err = r.openDirectory(ctx, parent); err == nil && isDir {
		wanted := sourceExtensions
		if others := wanted[:len(wanted)-1]; len(dir.withExtension(others...)) > 0 { // many programs have a .conf file
			wanted = others
		}
		name, err = dir.only(wanted, "specify one of them")
	}
	if err == nil {
		descriptor, err = dir.stat(name)
	}
	if err != nil || extension(name) != ".ova" {
		return dir, descriptor, err
	}
	if dir, err = openArchive(descriptor, fileReader{ctx, r.Files, descriptor}); err == nil {
		name, err = dir.only([]string{".ovf"}, "unpack it with 'tar -xf' and specify one of them")
	}
	if err == nil {
		descriptor, err = dir.stat(name)
	}
	return dir, descriptor, err
}

func (f sourceDirectory) only(extensions []string, advice string) (string, error) {
	names := slices.DeleteFunc(f.withExtension(extensions...), func(name string) bool {
		return strings.HasSuffix(name, "-aux.xml") // ESXi keeps one beside the .vmx file
	})
	switch len(names) {
	case 0:
		return "", invalid("%s contains no %s file; check that it is a complete export of a guest", f.path, strings.Join(extensions, " or "))
	case 1:
		return names[0], nil
	default:
		return "", invalid("%s holds several machines (%q); %s", f.path, names, advice)
	}
}

type fileReader struct {
	ctx   context.Context
	files *hostfile.FS
	file  hostfile.File
}

func (r fileReader) ReadAt(p []byte, offset int64) (int, error) {
	data, err := r.files.Read(r.ctx, r.file, offset, int64(len(p)))
	if err == nil && len(data) < len(p) {
		err = io.EOF
	}
	return copy(p, data), err
}

// reading is the state of one call of Read.
type reading struct {
	Reader
	Guest
	dir sourceDirectory
}

func (s *reading) content(ctx context.Context, f hostfile.File) ([]byte, error) {
	if f.Size > maxText {
		return nil, invalid("%s has %d bytes, which is too large for a descriptor or manifest: the limit is %s; check the file",
			f.Name(), f.Size, api.FormatSize(maxText))
	}
	return s.Files.Read(ctx, f, 0, f.Size)
}

// parse sets the guest from the content of the descriptor.
func (s *reading) parse(content []byte, parser func(text string) (Guest, error)) error {
	text, err := decodeText(content)
	if err != nil {
		return invalid("cannot read %s: %v", s.Descriptor.Name(), err)
	}
	if strings.TrimSpace(text) == "" {
		return invalid("%s is empty; copy it again from its origin", s.Descriptor.Name())
	}
	g, err := parser(text)
	if err == nil {
		err = g.complete()
	}
	if err != nil {
		return invalid("%s %v", s.Descriptor.Name(), err)
	}
	g.Descriptor, g.Digests = s.Descriptor, s.Digests
	s.Guest = g
	return nil
}

func (s *reading) readOVF(ctx context.Context) error {
	content, err := s.content(ctx, s.Descriptor)
	if err != nil {
		return err
	}
	manifests := s.dir.companions(s.Descriptor, ".mf")
	if s.Descriptor.IsMember() {
		manifests = s.dir.withExtension(".mf")
	}
	if err := atMost(len(manifests), maxManifests, "manifests"); err != nil {
		return invalid("%s %v", s.dir.path, err)
	}
	for _, name := range manifests {
		if err := s.readManifest(ctx, name, content); err != nil {
			return err
		}
	}
	if err := s.parse(content, parseOVF); err != nil {
		return err
	}
	if len(s.dir.companions(s.Descriptor, ".cert")) > 0 {
		s.drop("the signature, which was not verified")
	}
	return s.inspect(ctx, func(href string) (hostfile.File, error) { return s.findURL(s.Descriptor, href) })
}

// findURL finds a file by a relative URL, which not every producer escapes.
func (s *reading) findURL(by hostfile.File, href string) (hostfile.File, error) {
	f, err := s.dir.find(by, href)
	if name, badEscape := url.PathUnescape(href); api.KindOf(err) == api.KindNotFound && badEscape == nil {
		return s.dir.find(by, name)
	}
	return f, err
}

// readManifest verifies the descriptor, and leaves the other files to the caller of Read.
func (s *reading) readManifest(ctx context.Context, name string, descriptor []byte) error {
	manifest, err := s.dir.stat(name)
	if err != nil {
		return err
	}
	content, err := s.content(ctx, manifest)
	if err != nil {
		return err
	}
	text, err := decodeText(content)
	if err != nil {
		return invalid("cannot read %s: %v", manifest.Name(), err)
	}
	digests, err := parseManifest(text)
	if err != nil {
		return invalid("%s %v", manifest.Name(), err)
	}
	if len(digests) > maxMembers {
		return invalid("%s lists more than %d files; check it", manifest.Name(), maxMembers)
	}
	verified := map[string]bool{} // the sums of the descriptor
	for _, d := range digests {
		switch d.File, err = s.findURL(manifest, d.name); {
		case err != nil:
			return err
		case d.File != s.Descriptor:
			s.Digests = append(s.Digests, d)
		case !verified[d.Sum]:
			if err := d.verifyContent(descriptor); err != nil {
				return err
			}
			verified[d.Sum] = true
		}
	}
	return nil
}

// findBeside finds a disk by a path from another machine. If that leads elsewhere, the file must have been copied to
// the directory of the descriptor.
func (s *reading) findBeside(name string) (hostfile.File, error) {
	local := strings.TrimPrefix(strings.ReplaceAll(name, `\`, "/"), s.dir.path+"/")
	if isLocal(local) {
		return s.dir.find(s.Descriptor, local)
	}
	f, err := s.dir.find(s.Descriptor, path.Base(local))
	if err != nil {
		return f, invalid("%s names %q, which is outside its directory; copy that disk into %s", s.Descriptor.Path, name, s.dir.path)
	}
	return f, nil
}

func (s *reading) checkDistinct() error {
	for i, d := range s.Disks {
		if slices.ContainsFunc(s.Disks[:i], func(other Disk) bool { return other.Image.File.Path == d.Image.File.Path }) {
			return invalid("two disks of %s lead to %s; give each its own file in that directory, and correct their names", s.Descriptor.Path, d.Image.File.Path)
		}
	}
	return nil
}

func (s *reading) readDomain(ctx context.Context) error {
	content, err := s.content(ctx, s.Descriptor)
	if err != nil {
		return err
	}
	trusted, err := s.Files.OnlyRootWrites(ctx, s.Descriptor)
	if err == nil {
		err = s.parse(content, parseDomain)
	}
	if err != nil {
		return err
	}
	if err := s.inspect(ctx, func(name string) (hostfile.File, error) {
		if trusted && s.External != nil && path.IsAbs(name) {
			if f, err := s.External(name); api.KindOf(err) != api.KindNotFound {
				return f, err
			}
		}
		return s.findBeside(name)
	}); err != nil {
		return err
	}
	return s.checkDistinct()
}

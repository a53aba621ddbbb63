package appliance

import (
	"archive/tar"
	"errors"
	"io"
	"path"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
)

const (
	tarBlock   = 512
	maxMembers = 1024
)

// openArchive lists the tar archive f, whose content is r. It reads only the headers.
func openArchive(f hostfile.File, r io.ReaderAt) (sourceDirectory, error) {
	members := map[string]hostfile.File{}
	dir := sourceDirectory{path: f.Path, stat: func(name string) (hostfile.File, error) {
		if member, found := members[name]; found {
			return member, nil
		}
		return hostfile.File{}, api.NewError(api.KindNotFound, f.Path+" has no member "+name)
	}}
	content := io.NewSectionReader(&headerReader{from: r, path: f.Path}, 0, f.Size)
	archive := tar.NewReader(content)
	for count := range maxMembers {
		h, err := archive.Next()
		if _, unreadable := errors.AsType[*api.Error](err); unreadable {
			return dir, err
		}
		switch {
		case errors.Is(err, io.EOF):
			return dir, nil
		case err != nil && count == 0:
			return dir, invalid("%s is not an uncompressed tar archive, or is truncated; if it is compressed, unpack it with 'tar -xf' or 'unzip' and specify the .ovf file", f.Path)
		case err != nil:
			return dir, invalid("%s is truncated or damaged (%v); copy it again from its origin", f.Path, err)
		case h.Typeflag == tar.TypeDir || h.Typeflag == tar.TypeXGlobalHeader:
			continue
		}
		offset, _ := content.Seek(0, io.SeekCurrent) //nolint:errcheck // it only returns the position
		if err := checkMember(f, h, offset); err != nil {
			return dir, err
		}
		name := path.Clean(h.Name)
		if _, found := members[name]; found {
			return dir, invalid("%s contains %q twice; export the guest again", f.Path, name)
		}
		members[name], dir.names = f.Window(name, offset, h.Size), append(dir.names, name)
	}
	return dir, invalid("%s has %d or more members, so it is not an OVA", f.Path, maxMembers)
}

// checkMember ensures that a member is a plain file whose padded data is in the archive, in one piece.
func checkMember(f hostfile.File, h *tar.Header, offset int64) error {
	sparse := h.Typeflag == tar.TypeGNUSparse
	for key := range h.PAXRecords {
		sparse = sparse || strings.HasPrefix(key, "GNU.sparse.")
	}
	switch {
	case !isLocal(h.Name):
		return invalid("%s contains %q, a path outside the archive; export the guest again", f.Path, h.Name)
	case sparse:
		return invalid("%s stores %q as a sparse file, which cannot be read in place; unpack it with 'tar -xf' and specify the .ovf file", f.Path, h.Name)
	case h.Typeflag != tar.TypeReg:
		return invalid("%s contains the link or special file %q, which could lead outside the archive; export the guest again", f.Path, h.Name)
	case h.Size > (f.Size-offset)/tarBlock*tarBlock:
		return invalid("%s is truncated: it ends within %q; copy it again from its origin", f.Path, h.Name)
	}
	return nil
}

// headerReader limits what is read to list an archive. Extended headers can have 1 MiB each, and belong to no member.
type headerReader struct {
	from io.ReaderAt
	path string
	read int
}

func (h *headerReader) ReadAt(p []byte, offset int64) (int, error) {
	h.read += len(p)
	if err := atMost(h.read, maxArchiveHeaders, "bytes of tar headers"); err != nil {
		return 0, invalid("%s %v", h.path, err)
	}
	return h.from.ReadAt(p, offset)
}

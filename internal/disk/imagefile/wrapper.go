package imagefile

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// wrapper is a kind of file that contains a disk, but is no image that virtlvm reads.
type wrapper struct {
	what       string // follows "is"
	offset     int
	magics     []string // at the offset
	extensions []string
	remedy     func(path string) api.Text

	isCompression bool
	isTar         bool // which can be compressed
	isUnmarked    bool // it can lack a magic number
}

// compression and the two functions after it describe a wrapper whose remedy overwrites no file beside it.
func compression(program, extension string, offset int, magics ...string) wrapper {
	w := wrapper{what: "compressed with " + program, offset: offset, magics: magics, extensions: []string{extension}, isCompression: true}
	w.remedy = func(path string) api.Text {
		command := api.Advise("%s -d -k %s", program, path)
		if !strings.HasSuffix(path, extension) {
			command = api.Advise("%s -d < %s > %s.unpacked", program, path, path)
		}
		return api.Textf("unpack it with %s, and specify the result", command)
	}
	return w
}

func archive(name, command string, offset int, magic string, extensions ...string) wrapper {
	w := wrapper{what: "a " + name + " archive", offset: offset, magics: []string{magic}, extensions: extensions, isTar: name == "tar"}
	w.remedy = func(path string) api.Text {
		return api.Textf("unpack it in an empty directory with %s, and specify the file in it",
			api.Advise("%s %s", api.Literal(command), path))
	}
	return w
}

func convertible(name, driver string, offset int, magics []string, extensions ...string) wrapper {
	w := wrapper{what: "a " + name + " image", offset: offset, magics: magics, extensions: extensions}
	w.isUnmarked = driver == "vpc" // one of a fixed size has only a footer
	w.remedy = func(path string) api.Text {
		return api.Textf("convert it with %s, and specify the result",
			api.Advise("qemu-img convert -f %s -O qcow2 %s %s.qcow2", driver, path, path))
	}
	return w
}

// foreign describes a wrapper for which no single command is known.
func foreign(what, remedy string, offset int, magics []string, extensions ...string) wrapper {
	return wrapper{
		what: what, offset: offset, magics: magics, extensions: extensions, isUnmarked: magics == nil,
		remedy: func(string) api.Text { return api.Text{Message: remedy} },
	}
}

// wrappers lists tar first, because its extensions end with those of others. A box of Vagrant is a tar archive.
func wrappers() []wrapper {
	return []wrapper{
		archive("tar", "tar -xf", 257, "ustar", ".tar", ".tar.gz", ".tar.xz", ".tar.bz2", ".tar.zst", ".tgz", ".txz", ".tbz2", ".box"),
		archive("zip", "unzip", 0, "PK\x03\x04", ".zip"),
		archive("7-Zip", "7z x", 0, "7z\xbc\xaf\x27\x1c", ".7z"),
		archive("RAR", "unrar x", 0, "Rar!\x1a\x07", ".rar"),
		archive("cpio", "cpio -id --no-absolute-filenames -F", 0, "07070", ".cpio"),
		compression("gzip", ".gz", 0, "\x1f\x8b\x08", "\x1f\x9d\x90"),
		compression("xz", ".xz", 0, "\xfd7zXZ"),
		compression("lzma", ".lzma", 0, "\x5d\x00\x00\x80\x00"),
		compression("zstd", ".zst", 0, "\x28\xb5\x2f\xfd", "\x50\x2a\x4d\x18"), // pzstd begins with a skippable frame
		compression("bzip2", ".bz2", 4, "1AY&SY"),
		compression("lz4", ".lz4", 0, "\x04\x22\x4d\x18", "\x02\x21\x4c\x18"),
		compression("lzop", ".lzo", 0, "\x89LZO\x00"),
		compression("lzip", ".lz", 0, "LZIP\x01"),
		convertible("VHD", "vpc", 0, []string{"conectix"}, ".vhd"),
		convertible("VirtualBox", "vdi", 64, []string{"\x7f\x10\xda\xbe"}, ".vdi"),
		convertible("QED", "qed", 0, []string{"QED\x00"}, ".qed"),
		convertible("version 1 qcow", "qcow", 0, []string{"QFI\xfb\x00\x00\x00\x01"}),
		convertible("Parallels", "parallels", 0, []string{"WithoutFreeSpace", "WithouFreSpacExt"}),
		foreign("a VMware snapshot", "delete the snapshots in VMware", 0, []string{"COWD", "\xbe\xba\xfe\xca\x00\x00\x00\x00"}),
		foreign("an index of Proxmox Backup Server", "restore the disk with proxmox-backup-client", 0, nil, ".fidx"),
		foreign("a stream of zfs send", "restore the volume with zfs receive", 8, []string{"\xac\xcb\xba\xf5\x02\x00\x00\x00"}),
		foreign("an image of Partclone", "restore it with Clonezilla or Partclone", 0, []string{"partclone-image"}),
		foreign("an archive of Windows files", "install it in a new guest", 0, []string{"MSWIM\x00"}, ".wim"),
		foreign("a backup of Veeam", "export the disk with Veeam", 0, nil, ".vbk", ".vib"),
		foreign("encrypted", "decrypt it first", 0, []string{"Salted__", "age-encryption.org/"}, ".enc", ".age"),
		foreign("encrypted", "decrypt it first", 0, nil, ".gpg"),
		{what: "a backup of Proxmox", magics: []string{"VMA\x00"}, extensions: []string{".vma"}, remedy: func(path string) api.Text {
			return api.Textf("unpack it on a Proxmox host with %s, and specify a disk in it",
				api.Advise("vma extract %s %s.unpacked", path, path))
		}},
		{what: "an OVA", extensions: []string{".ova"}, isTar: true, remedy: func(path string) api.Text {
			return api.Textf("import it with %s", api.Advise("virtlvm guest import %s", path))
		}},
		{what: "an export of XenServer", extensions: []string{".xva"}, isTar: true, remedy: func(string) api.Text {
			return api.Text{Message: "export each disk with xe vdi-export instead"}
		}},
	}
}

func wrapperByName(name string) (wrapper, bool) {
	return findWrapper(func(w wrapper) bool {
		return slices.ContainsFunc(w.extensions, func(extension string) bool {
			return strings.HasSuffix(strings.ToLower(name), extension)
		})
	})
}

func wrapperByContent(start []byte) (wrapper, bool) {
	return findWrapper(func(w wrapper) bool {
		return slices.ContainsFunc(w.magics, func(magic string) bool {
			return bytes.HasPrefix(start[min(w.offset, len(start)):], []byte(magic))
		})
	})
}

func findWrapper(matches func(wrapper) bool) (wrapper, bool) {
	all := wrappers()
	if i := slices.IndexFunc(all, matches); i >= 0 {
		return all[i], true
	}
	return wrapper{}, false
}

// refuse returns the error for a file in this wrapper.
func (w wrapper) refuse(f hostfile.File) error {
	if f.IsMember() {
		return invalid(f, "is %s; unpack the archive in an empty directory with %s, and then that file", w.what, api.Advise("tar -xf %s", f.Path))
	}
	return invalid(f, "is %s; %s", w.what, w.remedy(f.Path))
}

// CheckName refuses a file whose name is that of an archive, of a compressed file or of an image in another format.
func CheckName(path string) error {
	if w, found := wrapperByName(path); found {
		return w.refuse(hostfile.File{Path: path})
	}
	return nil
}

// checkWrapper refuses a wrapper. A guest can write anything to a raw disk, so a declared one is trusted, unless its name or its
// size speaks for the wrapper too. People also declare the format of the image inside.
func checkWrapper(f hostfile.File, start []byte, isDeclaredRaw bool) error {
	named, isNamed := wrapperByName(cmp.Or(f.Member.Name, f.Path))
	isNamed = isNamed && f.Device == 0
	content, isWrapped := wrapperByContent(start)
	isTrusted := isDeclaredRaw && !isNamed && f.Size%sector == 0

	// Otherwise a name alone proves nothing: a download can have been decompressed on its way.
	isUnmarked := named.isUnmarked && formatByContent(start) == storage.Raw
	switch {
	case isTrusted:
		return nil
	case isWrapped && f.Device != 0:
		return invalid(f, "begins as if it were %s, which a guest may have written; specify --format raw if it is a disk", content.what)
	case isNamed && named.isTar && (content.isTar || content.isCompression):
		return named.refuse(f)
	case isWrapped:
		return content.refuse(f)
	case isNamed && isUnmarked:
		return named.refuse(f)
	}
	return nil
}

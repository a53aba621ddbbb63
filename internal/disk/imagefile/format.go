package imagefile

import (
	"bytes"
	"cmp"
	"path/filepath"
	"strings"

	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// Formats that can be read in addition to raw and qcow2.
const (
	VMDK = "vmdk"
	VHDX = "vhdx"
)

// Supported reports whether a format can be read.
func Supported(format string) bool {
	return format == storage.Raw || format == storage.Qcow2 || format == VMDK || format == VHDX
}

// FormatByName returns the format that a file's extension implies, or "". The extension .img is used for any format.
func FormatByName(path string) string {
	switch ext := strings.ToLower(strings.TrimPrefix(filepath.Ext(path), ".")); {
	case ext == "iso", strings.HasSuffix(path, "-flat.vmdk"):
		return storage.Raw
	case Supported(ext), ext == "vhd", ext == "vdi", ext == "ova":
		return ext
	}
	return ""
}

// formatByContent also recognizes common formats that must not be mistaken for raw disks.
func formatByContent(start []byte) string {
	for _, s := range []struct {
		format string
		offset int
		magic  string
	}{
		{"qcow", 0, "QFI\xfb\x00\x00\x00\x01"},
		{storage.Qcow2, 0, "QFI\xfb"},
		{VMDK, 0, vmdkMagic},
		{VMDK, 0, "# Disk DescriptorFile"},
		{VHDX, 0, "vhdxfile"},
		{"vmfsSparse", 0, "COWD"},
		{"vhd", 0, "conectix"},
		{"vdi", 64, "\x7f\x10\xda\xbe"},
		{"qed", 0, "QED\x00"},
		{"gzip", 0, "\x1f\x8b\x08"},
		{"xz", 0, "\xfd7zXZ"},
		{"zstd", 0, "\x28\xb5\x2f\xfd"},
		{"bzip2", 4, "1AY&SY"},
		{"zip", 0, "PK\x03\x04"},
		{"tar", 257, "ustar"},
	} {
		if bytes.HasPrefix(start[min(s.offset, len(start)):], []byte(s.magic)) {
			return s.format
		}
	}
	return storage.Raw
}

// decideFormat checks a declared format against the content. Without a declaration, name and content must agree.
// A raw disk can contain anything, so that declaration is always accepted.
func decideFormat(f hostfile.File, content, declared string) (string, error) {
	named := FormatByName(cmp.Or(f.Member.Name, f.Path))
	switch {
	case f.Size == 0:
		return "", invalid(f, "is empty")
	case declared == storage.Raw:
	case !Supported(content):
		return "", invalid(f, "is in the unsupported format %s; unpack it, or convert it with 'qemu-img convert'", content)
	case declared == content:
	case declared != "":
		return "", invalid(f, "is not a %s image: its content is %s; check the file and its format", declared, content)
	case named != "" && named != content:
		return "", invalid(f, "is named like a %s image, but its content is %s; check the file, or specify --format", named, content)
	case f.Device != 0 && content != storage.Raw:
		return "", invalid(f, "starts with a %s header, which a guest may have written; specify --format %[1]s or --format raw", content)
	case content == storage.Raw && f.Size%sector != 0:
		return "", invalid(f, "is truncated or not a disk image: its size is not a multiple of %d bytes; check the file, or specify --format raw", sector)
	}
	return cmp.Or(declared, content), nil
}

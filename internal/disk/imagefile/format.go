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

// formatByContent calls each wrapper "foreign".
func formatByContent(start []byte) string {
	if _, isWrapped := wrapperByContent(start); isWrapped {
		return "foreign"
	}
	for _, s := range []struct {
		format, magic string
	}{
		{storage.Qcow2, "QFI\xfb"},
		{VMDK, vmdkMagic},
		{VMDK, "# Disk DescriptorFile"},
		{VHDX, "vhdxfile"},
	} {
		if bytes.HasPrefix(start, []byte(s.magic)) {
			return s.format
		}
	}
	return storage.Raw
}

// decideFormat checks a declared format against the content. Without a declaration, name and content must agree.
// A raw disk can contain anything, so that declaration is accepted, except for a wrapper.
func decideFormat(f hostfile.File, start []byte, declared string) (string, error) {
	if err := checkWrapper(f, start, declared == storage.Raw); err != nil {
		return "", err
	}
	content := formatByContent(start)
	named := FormatByName(cmp.Or(f.Member.Name, f.Path))
	switch {
	case f.Size == 0:
		return "", invalid(f, "is empty")
	case declared == storage.Raw:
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

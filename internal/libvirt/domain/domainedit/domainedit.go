// Package domainedit creates the definition of a new guest from that of an existing one, so that both can run at the same
// time. It edits the document tree, because a round trip through libvirtxml would drop unknown elements.
package domainedit

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/beevik/etree"

	"virtlvm/internal/libvirt/domain"
)

// Guest describes the new guest.
type Guest struct {
	Name, UUID string
	// Disks contains the new storage by domain.Disk.Target. Every writable disk that is not shareable needs an entry.
	Disks map[string]Disk
}

// Disk is the block device that replaces the source of a disk or of the NVRAM.
type Disk struct {
	Device, Format string
	Size           int64 // as the guest sees it
	// SameChain keeps the declared backing chain. Otherwise libvirt reads the chain from the image header.
	SameChain bool
}

// maxName leaves room for the suffixes of the files that libvirt names after a guest.
const maxName = 200

// unconfinable are the characters with which libvirt cannot create a guest's AppArmor profile. It refuses most of them
// (valid_name in virt-aa-helper.c), and does not escape the backslash.
const unconfinable = `[]{}?^,"*\`

// CheckName validates the name of a new guest.
func CheckName(name string) error {
	if strings.ContainsAny(name, unconfinable) {
		return fmt.Errorf("invalid guest name %q: a guest with any of the characters %s in its name cannot start under AppArmor", name, unconfinable)
	}
	return CheckFileName(name)
}

// SimplifyName replaces the characters that would keep a guest from starting with spaces.
func SimplifyName(name string) string {
	if !strings.ContainsAny(name, unconfinable) {
		return name
	}
	return strings.Join(strings.FieldsFunc(name, func(r rune) bool { return strings.ContainsRune(unconfinable+" ", r) }), " ")
}

// CheckFileName validates a name that an earlier release may have accepted.
func CheckFileName(name string) error {
	var problem string
	switch {
	case name == "" || len(name) > maxName:
		problem = fmt.Sprintf("it must have 1 to %d bytes", maxName)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, func(r rune) bool { return r == '/' || !unicode.IsPrint(r) }):
		problem = "it must not contain slashes or unprintable characters"
	case name[0] == '.' || name[0] == '-' || strings.TrimSpace(name) != name:
		problem = "it must not begin with a dot, dash or space, or end with a space"
	default:
		return nil
	}
	return fmt.Errorf("invalid guest name %q: %s", name, problem)
}

// Definition returns the new guest's XML, which depends only on the arguments. It fails if both guests would write the
// same storage. The caller supplies the content of the disks and the NVRAM.
func Definition(source []byte, g Guest) ([]byte, error) {
	old, err := domain.Parse(source)
	if err != nil {
		return nil, err
	}
	doc := etree.NewDocument()
	if err := errors.Join(CheckFileName(g.Name), doc.ReadFromBytes(source)); err != nil {
		return nil, err
	}
	root := doc.Root()
	if err := g.checkDevices(root, old); err != nil {
		return nil, err
	}
	g.setIdentity(root, old)
	g.setDisks(root)
	g.renameFiles(root, old.Name)
	doc.WriteSettings = etree.WriteSettings{CanonicalText: true, CanonicalAttrVal: true} // preserves escaped white space
	return doc.WriteToBytes()
}

package domainedit

import (
	"github.com/beevik/etree"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// Restored returns the definition of the same guest with some disks replaced by self-contained images. secrets
// contains those that are encrypted, by target.
func Restored(source []byte, disks map[string]Disk, secrets map[string]api.Encryption) ([]byte, error) {
	if _, err := domain.Parse(source); err != nil {
		return nil, err
	}
	doc := etree.NewDocument()
	if err := doc.ReadFromBytes(source); err != nil {
		return nil, err
	}
	root := doc.Root()
	remove(root, "metadata/*[namespace-uri()='"+domain.StampNamespace+"']")
	remove(root, "metadata/*[namespace-uri()='"+domain.GrantNamespace+"']")
	for _, e := range root.FindElements("devices/disk") {
		if _, replaced := disks[targetOf(e)]; !replaced {
			continue
		}
		remove(e, "mirror", "auth", "encryption", "source/auth", "source/encryption", "source/slices", "source/dataStore")
		if secret, encrypted := secrets[targetOf(e)]; encrypted {
			declareSecret(child(e, "source"), secret)
		}
	}
	Guest{Disks: disks}.setDisks(root)
	doc.WriteSettings = etree.WriteSettings{CanonicalText: true, CanonicalAttrVal: true}
	return doc.WriteToBytes()
}

package domainedit

import (
	"uuid"

	"github.com/beevik/etree"
)

// WithNewGenID returns a definition with a random VM generation ID, which tells the guest that its disks have gone back
// in time. A definition without <genid> is returned unchanged.
//
// The ID is written out: libvirt fills in an empty element once, when it is defined, and differently on each host.
func WithNewGenID(definition []byte) ([]byte, error) {
	doc := etree.NewDocument()
	if err := doc.ReadFromBytes(definition); err != nil {
		return nil, err
	}
	genid := doc.FindElement("domain/genid")
	if genid == nil {
		return definition, nil
	}
	genid.SetText(uuid.NewV4().String())
	doc.WriteSettings = etree.WriteSettings{CanonicalText: true, CanonicalAttrVal: true}
	return doc.WriteToBytes()
}

package domainedit

import (
	"cmp"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// WithChains returns a definition with the given name, in which disks have the given backing chains, top first.
func WithChains(definition []byte, name string, chains map[string][]api.Image) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	child(doc.Root(), "name").SetText(name)
	for _, disk := range doc.Root().FindElements("devices/disk") {
		if images := chains[targetOf(disk)]; len(images) > 0 {
			setChain(disk, images)
		}
	}
	return doc.WriteToBytes()
}

// setChain keeps what the definition states about each image, such as its security label.
func setChain(disk *etree.Element, images []api.Image) {
	defer setCache(disk, cacheOf(disk))
	sources := map[string]*etree.Element{}
	for _, s := range disk.FindElements(".//source") {
		sources[s.SelectAttrValue("dev", s.SelectAttrValue("file", ""))] = s.Copy()
	}
	remove(disk, "encryption")
	child(disk, "driver").CreateAttr("type", images[0].Format)
	e := disk
	for i, image := range images {
		if i > 0 {
			child(e, "format").CreateAttr("type", image.Format)
			e.AddChild(cmp.Or(sources[image.Path], etree.NewElement("source")))
		}
		Disk{Device: image.Path}.setSource(e)
		source := child(e, "source")
		if !strings.HasPrefix(image.Path, "/dev/") {
			e.CreateAttr("type", "file")
			source.RemoveAttr("dev")
			source.CreateAttr("file", image.Path)
		}
		declareSecret(source, image.Encryption)
		e = e.CreateElement("backingStore")
	}
}

func declareSecret(source *etree.Element, enc api.Encryption) {
	remove(source, "encryption")
	if enc.Format == "" {
		return
	}
	e := source.CreateElement("encryption")
	e.CreateAttr("format", enc.Format)
	secret := e.CreateElement("secret")
	secret.CreateAttr("type", "passphrase")
	if enc.UUID != "" {
		secret.CreateAttr("uuid", enc.UUID)
	} else {
		secret.CreateAttr("usage", enc.Usage)
	}
}

// WritableDisks returns the targets of the disks that only this guest writes, including network disks. It omits
// transient disks, whose changes libvirt discards, and disks with snapshot='no'.
func WritableDisks(definition []byte) (targets []string, err error) {
	doc := etree.NewDocument()
	err = doc.ReadFromBytes(definition)
	for _, e := range doc.FindElements("domain/devices/disk[source]") {
		if !shareable(e) && e.SelectElement("transient") == nil && e.SelectAttrValue("snapshot", "") != "no" {
			targets = append(targets, targetOf(e))
		}
	}
	return targets, err
}

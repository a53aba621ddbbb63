package domainedit

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/beevik/etree"
)

func read(definition []byte) (*etree.Document, error) {
	doc := etree.NewDocument()
	if err := doc.ReadFromBytes(definition); err != nil || doc.Root() == nil {
		return nil, cmp.Or(err, errors.New("the definition is empty"))
	}
	doc.WriteSettings = etree.WriteSettings{CanonicalText: true, CanonicalAttrVal: true} // preserves escaped white space
	return doc, nil
}

// Drives returns the <disk> elements of a definition by target.
func Drives(definition []byte) (map[string]string, error) { return drives(definition, false) }

// PortableDrives is Drives for WithDrives on another definition. The element of a SCSI drive is followed by that of its controller.
func PortableDrives(definition []byte) (map[string]string, error) { return drives(definition, true) }

func drives(definition []byte, withControllers bool) (map[string]string, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	elements := map[string]string{}
	for _, e := range doc.Root().FindElements("devices/disk") {
		single := etree.NewDocumentWithRoot(e.Copy())
		single.WriteSettings = doc.WriteSettings
		if address := addressOf(e); withControllers && address.Type == SCSI {
			slot := Slot{Bus: SCSI, Model: attrAt(doc.Root(), scsiPath(address.Controller), "model"), Address: address}
			if controller := slot.controller(etree.NewElement("")); controller != nil {
				single.AddChild(controller)
			}
		}
		if elements[targetOf(e)], err = single.WriteToString(); err != nil {
			return nil, err
		}
	}
	return elements, nil
}

// WithDrives returns a definition in which the given <disk> elements, by target, are added or replace the present ones.
// An empty element removes the disk. Without keepAddresses, they get free addresses and have no boot order. They come
// under the disk limit of the guest.
func WithDrives(definition []byte, elements map[string]string, keepAddresses bool) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	devices := child(doc.Root(), "devices")
	limit := guestTune(doc.Root())
	var entered []*etree.Element
	for _, target := range slices.Sorted(maps.Keys(elements)) {
		position := len(devices.Child)
		for _, e := range devices.SelectElements("disk") {
			if position = e.Index() + 1; targetOf(e) == target {
				position--
				devices.RemoveChild(e)
				break
			}
		}
		if elements[target] == "" {
			continue
		}
		disk, err := read([]byte(elements[target]))
		if err != nil {
			return nil, err
		}
		if driver := disk.FindElement("disk/driver"); driver != nil && ioThread(doc.Root(), false) == "" {
			driver.RemoveAttr("iothread")
		}
		added, controller := disk.Root(), disk.SelectElement("controller")
		devices.InsertChildAt(position, added)
		entered = append(entered, added)
		if controller != nil && doc.Root().FindElement(scsiPath(addressOf(added).Controller)) == nil {
			devices.AddChild(controller)
		}
		if !keepAddresses {
			remove(added, "boot")
			if err := fit(doc.Root(), added); err != nil {
				return nil, err
			}
		}
	}
	joinDiskLimit(doc.Root(), entered, limit)
	return doc.WriteToBytes()
}

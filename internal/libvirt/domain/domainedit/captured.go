package domainedit

import (
	"cmp"
	"fmt"

	"github.com/beevik/etree"
)

// Captured returns the definition that belongs to a snapshot or backup of a running guest, whose <domain> document is live. It has all
// pending changes, except that each disk that the guest writes is present as it is now, because that is the data which is captured.
func Captured(definition, live []byte) ([]byte, error) {
	defined, err := read(definition)
	running, failed := read(live)
	elements, unreadable := PortableDrives(live)
	if err = cmp.Or(err, failed, unreadable); err != nil {
		return nil, err
	}
	changes, boot := map[string]string{}, map[string]*etree.Element{}
	for _, disk := range running.Root().FindElements("devices/disk[source]") {
		target, twin := targetOf(disk), diskWithSource(defined.Root(), disk)
		if shareable(disk) || disk.SelectElement("transient") != nil || twin != nil && targetOf(twin) == target {
			continue
		}
		if twin != nil && changes[targetOf(twin)] == "" {
			changes[targetOf(twin)] = ""
		}
		changes[target] = elements[target]
		if before := cmp.Or(twin, findDevice(defined.Root(), "disk", target)); before != nil {
			boot[target] = before.SelectElement("boot")
		}
	}
	if len(changes) == 0 {
		return definition, nil
	}
	merged, err := WithDrives(definition, changes, false)
	if err != nil {
		return nil, err
	}
	doc, err := read(merged)
	if err != nil {
		return nil, err
	}
	for _, disk := range doc.Root().FindElements("devices/disk") {
		if order := boot[targetOf(disk)]; order != nil {
			disk.AddChild(order) // this moves it, so no two disks get the same one
		}
	}
	return doc.WriteToBytes()
}

// diskWithSource returns the disk of a definition that has the same source as another one, or nil.
func diskWithSource(root, other *etree.Element) *etree.Element {
	source := func(disk *etree.Element) string {
		location := []string{attrAt(disk, "source/host", "name"), attrAt(disk, "source/address", "bus")}
		for _, key := range []string{"file", "dev", "dir", "pool", "volume", "protocol", "name", "path"} {
			location = append(location, attrAt(disk, "source", key))
		}
		return fmt.Sprintf("%q", location)
	}
	for _, disk := range root.FindElements("devices/disk[source]") {
		if source(disk) == source(other) {
			return disk
		}
	}
	return nil
}

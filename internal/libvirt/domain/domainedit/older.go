package domainedit

import "github.com/beevik/etree"

// The releases of libvirt that began to write elements which earlier ones refuse.
const (
	writesChipsetWatchdog = 9_001_000
	keepsFirmwareRequest  = 9_002_000
)

// ForLibvirt removes what a later libvirt has added to a definition by itself, if the given version would refuse it. libvirt
// omits the same in a migration, and the guest's hardware stays as it is.
func ForLibvirt(definition string, version uint64) (string, error) {
	if version >= keepsFirmwareRequest {
		return definition, nil
	}
	doc, err := read([]byte(definition))
	if err != nil {
		return "", err
	}
	changed := dropFirmwareRequest(doc)
	if version < writesChipsetWatchdog && dropChipsetWatchdog(doc) {
		changed = true
	}
	if !changed {
		return definition, nil
	}
	return doc.WriteToString()
}

// dropFirmwareRequest keeps only the files that libvirt has selected for the requested firmware.
func dropFirmwareRequest(doc *etree.Document) bool {
	os := doc.FindElement("domain/os[@firmware]")
	if os == nil {
		return false
	}
	loader := os.SelectElement("loader")
	if loader == nil || loader.Text() == "" {
		return false
	}
	os.RemoveAttr("firmware")
	if features := os.SelectElement("firmware"); features != nil {
		os.RemoveChild(features)
	}
	return true
}

// dropChipsetWatchdog removes the watchdog that every Q35 machine has, unless it alone specifies an action. All watchdogs of a
// guest have the same one.
func dropChipsetWatchdog(doc *etree.Document) bool {
	watchdog := doc.FindElement("domain/devices/watchdog[@model='itco']")
	if watchdog == nil {
		return false
	}
	hasOther := len(doc.FindElements("domain/devices/watchdog")) > 1
	if !hasOther && watchdog.SelectAttrValue("action", "reset") != "reset" {
		return false
	}
	watchdog.Parent().RemoveChild(watchdog)
	return true
}

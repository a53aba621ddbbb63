package appliance

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/vmware/govmomi/ovf"
)

// item is a device of an OVF: its <Item> elements, of which the earlier override the later.
type item []node

// get reads a child element.
func (it item) get(name string) (value string) {
	for _, n := range it {
		value = cmp.Or(value, n.at(name).text())
	}
	return value
}

func (it item) skip() {
	for _, n := range it {
		n.skip()
	}
}

func (it item) is(kind ovf.CIMResourceType) bool { return number(it.get("ResourceType")) == int(kind) }

// name returns what the source calls the device.
func (it item) name() string {
	return cmp.Or(it.get("ElementName"), it.get("Caption"), it.get("Type"), it.get("ResourceSubType"), "of type "+it.get("ResourceType"))
}

// subtype returns the first of the alternatives that an item lists, in lower case.
func (it item) subtype() string {
	return cmp.Or(strings.Fields(strings.ReplaceAll(strings.ToLower(it.get("ResourceSubType")), ",", " "))...)
}

func (it item) isDisk() bool {
	return (it.is(ovf.DiskDrive) || it.is(ovf.LogicalDisk)) && it.get("HostResource") != "" && !strings.Contains(it.subtype(), "nvdimm")
}

// controller returns the type of a disk controller, or "" for any other item. Only oVirt's items have a Type.
func (it item) controller() Controller {
	switch subtype := it.subtype(); {
	case it.is(ovf.IdeController):
		return IDE
	case !it.is(ovf.ParallelScsiHba) && !it.is(ovf.OtherStorage), it.get("Type") != "", strings.Contains(subtype, "nvdimm"):
		return ""
	case strings.Contains(subtype, "nvme"):
		return NVMe
	case strings.Contains(subtype, "ahci"), it.is(ovf.OtherStorage) && subtype == "":
		return SATA
	default:
		return scsiController(subtype)
	}
}

// itemFlag reads a boolean child of an item.
func (g *Guest) itemFlag(it item, name string, byDefault bool) bool {
	return g.flag(name, it.get(name), byDefault)
}

var oVirtNICs = map[string]string{"0": "virtio", "1": "rtl8139", "2": "e1000", "3": "virtio", "6": "e1000e"}

func (g *Guest) itemNIC(it item) NIC {
	nic := NIC{
		Model: nicModel(cmp.Or(oVirtNICs[it.subtype()], it.subtype())), MAC: cmp.Or(it.get("MACAddress"), it.get("Address")),
		Network: it.get("Connection"), Private: isPrivate(it.get("Connection")),
	}
	for _, name := range []string{"AutomaticAllocation", "Linked", "IsPlugged"} {
		nic.Down = !g.itemFlag(it, name, true) || nic.Down
	}
	return nic
}

// vmwareSettings reads the <Config> and <ExtraConfig> children of elements.
func (g *Guest) vmwareSettings(of string, parents ...node) settings {
	s := g.newSettings(of)
	for _, parent := range parents {
		for _, c := range append(parent.all("Config"), parent.all("ExtraConfig")...) {
			s.addFirst(c.attr("key"), c.attr("value"))
		}
	}
	return s
}

// dropItemSettings names the settings of a device that the guest keeps.
func (g *Guest) dropItemSettings(it item) {
	g.vmwareSettings(fmt.Sprintf("the device '%s'", it.name()), it...).dropUnread(vmwareRules...)
}

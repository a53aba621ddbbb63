package appliance

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// need notes something that cannot be imported, and without which the guest would not boot or find its data. Unlike what is
// dropped, it makes complete refuse the source.
func (g *Guest) need(format string, args ...any) {
	const mostNamed = 10
	if what := fmt.Sprintf(format, args...); len(g.needed) < mostNamed && !slices.Contains(g.needed, what) {
		g.needed = append(g.needed, what)
	}
}

func (g *Guest) checkNeeded() error {
	if len(g.needed) == 0 {
		return nil
	}
	return fmt.Errorf("has what cannot be imported, and without which the guest would not boot or find its data: %s; "+
		"make the guest independent of that, and remove it from a copy of this file", strings.Join(g.needed, ", "))
}

// passedThroughDisks is dropped with a PCI or USB device, of which a descriptor has only the address.
const passedThroughDisks = "any disks behind the passed-through devices"

// storageArgument matches the options and devices of QEMU that provide storage or something to boot.
var storageArgument = regexp.MustCompile(`^--?(drive|blockdev|hd[a-d]|kernel|bios|pflash|virtfs|fsdev)$|(logical|physical)_block_size|` +
	`^(nvdimm|virtio-pmem|vhost-scsi|vhost-user-(fs|blk|scsi))`)

// needArgument judges one of the arguments that a source adds to QEMU's command line. It names no value, which can be a password.
func (g *Guest) needArgument(argument string) {
	if found := storageArgument.FindString(argument); found != "" {
		g.need("%s among the additional arguments of QEMU", found)
	}
}

// needDomainParts finds such things in a libvirt definition.
func (g *Guest) needDomainParts(root node) {
	if root.e.FindElement("os/kernel") != nil {
		g.need("a kernel outside its disks (<kernel>)")
	}
	if root.e.FindElement("devices/filesystem") != nil {
		g.need("a directory of its host (<filesystem>)")
	}
	for _, memory := range root.e.FindElements("devices/memory") {
		if model := memory.SelectAttrValue("model", ""); model == "nvdimm" || model == "virtio-pmem" {
			g.need("persistent memory (<memory model='%s'>)", model)
		}
	}
	for _, device := range root.e.FindElements("devices/hostdev") {
		switch kind := device.SelectAttrValue("type", ""); {
		case kind == "scsi" || kind == "scsi_host":
			g.need("a passed-through SCSI device (<hostdev>)")
		case device.FindElement("boot") != nil:
			g.need("a passed-through boot device (<hostdev>)")
		case kind == "pci" || kind == "usb":
			g.drop(passedThroughDisks)
		}
	}
	for _, argument := range root.e.FindElements("commandline/arg") {
		g.needArgument(argument.SelectAttrValue("value", ""))
	}
	for _, property := range root.e.FindElements("override//property") {
		g.needArgument(property.SelectAttrValue("name", ""))
	}
}

package appliance

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
)

// addDisks orders the disks by their type of controller as it first appears, and then by address.
func (p *ovfParser) addDisks() error {
	type placed struct {
		Disk
		position []int
	}
	var disks []placed
	var buses []string
	boot := p.system.at("BootOrderSection[@type='disk']").attr("instanceId")
	type controller struct {
		kind        Controller
		bus         string
		address, id int
	}
	controllers := map[string]controller{}
	for _, it := range slices.Backward(p.items) {
		if kind, id := it.controller(), it.get("InstanceID"); kind != "" {
			controllers[id] = controller{kind, it.get("ResourceType"), number(it.get("Address")), number(id)}
		}
	}
	for _, it := range p.items {
		if !it.isDisk() || len(disks) > maxDisks { // complete refuses the latter
			continue
		}
		if !p.itemFlag(it, "IsPlugged", true) {
			it.skip() // dropRest names its disk
			continue
		}
		d, err := p.disk(it.get("HostResource"))
		if err != nil {
			return err
		}
		parent := controllers[it.get("Parent")]
		d.Controller, d.Boot = cmp.Or(d.Controller, parent.kind, IDE), d.Boot || boot != "" && boot == it.get("InstanceID")
		if d.ReadOnly = p.itemFlag(it, "IsReadOnly", false); d.Boot {
			it.get("BootOrder") // oVirt repeats it
		}
		buses = append(buses, parent.bus)
		unit := number(it.get("AddressOnParent"))
		disks = append(disks, placed{d, []int{slices.Index(buses, parent.bus), parent.address, parent.id, unit}})
	}
	slices.SortStableFunc(disks, func(a, b placed) int { return slices.Compare(a.position, b.position) })
	for _, d := range disks {
		p.Disks = append(p.Disks, d.Disk)
	}
	return nil
}

var oVirtControllers = map[string]Controller{"ide": IDE, "sata": SATA, "virtio": Virtio, "virtio_scsi": VirtioSCSI}

// disk resolves a host resource: ovf:/disk/ID, ovf:/file/ID, or in oVirt the ID of the file.
func (p *ovfParser) disk(resource string) (d Disk, err error) {
	id := path.Base(resource)
	if strings.HasPrefix(strings.TrimPrefix(resource, "ovf:"), "/file/") {
		d.ref, err = p.reference(id, "")
		return d, err
	}
	i := slices.IndexFunc(p.disks, func(d node) bool { return d.attr("diskId") == id })
	if i < 0 {
		i = slices.IndexFunc(p.disks, func(d node) bool { return d.attr("fileRef") == resource })
	}
	if i < 0 {
		return d, fmt.Errorf("has a drive with the disk %q, which it does not describe; export the guest again", resource)
	}
	desc := p.disks[i]
	if desc.attr("parentRef") != "" {
		return d, fmt.Errorf("has the disk %q, which is a snapshot of another; delete the snapshots and export the guest again", id)
	}
	p.usedDisks = append(p.usedDisks, desc.attr("diskId"))
	oVirtInterface, format, stated := desc.attr("disk-interface"), desc.attr("format"), desc.attr("capacity")
	d.Controller = oVirtControllers[p.oneOf("disk-interface", oVirtInterface, "ide sata virtio virtio_scsi")]
	d.Boot = p.flag("boot", desc.attr("boot"), false)
	units := cmp.Or(desc.attr("capacityAllocationUnits"), "byte")
	capacity, known := scale(p.expand(stated), unitSize(units))
	switch file := desc.attr("fileRef"); {
	case file != "":
		d.ref, err = p.reference(file, format)
	case !known:
		err = fmt.Errorf("has the blank disk %q with the invalid capacity %q; correct it", id, stated)
	}
	switch {
	case oVirtInterface != "" && !d.Blank() && !d.ref.gzip: // oVirt rounds the sizes, and exports a raw disk as qcow2
		d.ref.size, d.ref.format = 0, ""
		desc.attr("size")
	case known:
		d.Capacity = capacity
	case stated != "":
		p.dropValue("the capacity of disk "+id, stated+" "+units)
	}
	return d, err
}

// expand replaces ${KEY} by the default value of a property.
func (p *ovfParser) expand(text string) string {
	if !strings.HasPrefix(text, "${") {
		return text
	}
	if p.properties == nil {
		p.properties = p.readProperties()
	}
	if value, found := p.properties[text]; found {
		return value
	}
	return text
}

func (p *ovfParser) readProperties() map[string]string {
	values := map[string]string{}
	for _, product := range slices.Backward(p.envelope.all(".//ProductSection")) { // the first of a key counts
		class, instance := clip(product.attr("class"), longestName), clip(product.attr("instance"), longestName)
		for _, property := range slices.Backward(product.all("Property")) {
			values["${"+strings.Trim(class+"."+property.attr("key")+"."+instance, ".")+"}"] = property.attr("value")
		}
	}
	return values
}

// reference finds a file by its ID. formatURL identifies the specification of its format.
func (p *ovfParser) reference(id, formatURL string) (reference, error) {
	i := slices.IndexFunc(p.files, func(f node) bool { return f.attr("id") == id || f.attr("href") == id })
	if i < 0 {
		return reference{}, fmt.Errorf("has a disk with the file %q, which it does not describe; export the guest again", id)
	}
	f := p.files[i]
	href, compression := f.attr("href"), f.attr("compression")
	const unpack = "unpack an OVA with 'tar -xf', %s, remove %s and ovf:size from the .ovf file, and delete the .mf file"
	size, err := strconv.ParseInt(cmp.Or(f.attr("size"), "0"), 10, 64) // negative if unknown
	switch {
	case err != nil:
		return reference{}, fmt.Errorf("states the invalid size %q for %q; correct it", f.attr("size"), href)
	case cmp.Or(f.attr("chunkSize"), "0") != "0":
		return reference{}, fmt.Errorf("stores %q in chunks, which cannot be read in place; "+unpack,
			href, "join the chunks with 'cat'", "ovf:chunkSize")
	case compression != "" && compression != "identity" && compression != "gzip":
		return reference{}, fmt.Errorf("stores %q compressed, which cannot be read in place; "+unpack,
			href, "decompress that file under the same name", "ovf:compression")
	}
	p.usedFiles = append(p.usedFiles, f.attr("id"))
	ref := reference{name: href, format: imagefile.FormatByName(strings.TrimSuffix(href, ".gz")), size: size}
	ref.gzip = compression == "gzip" || extension(href) == ".gz"
	switch formatURL = strings.ToLower(formatURL); {
	case ref.format != "":
	case strings.Contains(formatURL, "vmdk"):
		ref.format = imagefile.VMDK
	case strings.Contains(formatURL, "qcow"):
		ref.format = storage.Qcow2
	case strings.HasSuffix(formatURL, "/byte"), strings.HasSuffix(formatURL, "raw"):
		ref.format = storage.Raw
	}
	return ref, nil
}

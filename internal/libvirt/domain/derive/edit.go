package derive

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// Edit states some settings of a guest, so applying it twice changes nothing more. It is stored in plans and sent to
// other hosts.
type Edit struct {
	CPUs        int         `json:"cpus,omitempty"`
	Memory      int64       `json:"memory,omitempty"` // bytes
	CPU         string      `json:"cpu,omitempty"`    // a <cpu> element with the mode, model and features
	Boot        []string    `json:"boot,omitempty"`   // see api.GuestSetArgs
	Description *string     `json:"description,omitempty"`
	Interfaces  []Interface `json:"interfaces,omitempty"`
	CDDrive     string      `json:"cd_drive,omitempty"` // the target of a drive to add
	CDSlot      Slot        `json:"cd_slot,omitzero"`
	Tuning      Tuning      `json:"tuning,omitzero"`
	Panic       *bool       `json:"panic,omitempty"` // whether it has virtlvm's panic device
	Tags        *[]string   `json:"tags,omitempty"`  // all of them, sorted; empty, but not nil, for none
}

// Apply returns the changed definition, or the argument itself if it has the settings.
func (e *Edit) Apply(definition []byte) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	before, _ := doc.WriteToBytes() //nolint:errcheck // a buffer never fails
	root := doc.Root()
	now := settingsOf(root)
	if e.Description != nil && *e.Description != now.Description {
		if remove(root, "description"); *e.Description != "" {
			root.CreateElement("description").SetText(*e.Description)
		}
	}
	setTags(root, e.Tags)
	for _, i := range e.Interfaces {
		i.apply(root)
	}
	if err := e.addCDDrive(root); err != nil {
		return nil, api.NewError(api.KindBadRequest, err.Error())
	}
	e.Tuning.apply(root)
	err = e.setCPUs(root, now.CPUs)
	if err == nil {
		err = e.setMemory(root, now.Memory)
	}
	if err == nil {
		err = e.setCPU(doc)
	}
	if err == nil {
		err = e.setBoot(root)
	}
	if err == nil {
		err = e.setPanic(root)
	}
	if err != nil {
		return nil, api.NewError(api.KindBadRequest, err.Error())
	}
	if e.Memory != 0 || e.CPU != "" {
		widenAddresses(root)
	}
	after, err := doc.WriteToBytes()
	if bytes.Equal(before, after) {
		return definition, nil
	}
	return after, err
}

// setCPUs keeps the sockets and threads if the new number allows it.
func (e *Edit) setCPUs(root *etree.Element, now int) error {
	if e.CPUs == 0 || e.CPUs == now {
		return nil
	}
	vcpu := child(root, "vcpu")
	if vcpu.SelectAttr("current") != nil && e.CPUs <= number(vcpu.Text()) && root.SelectElement("vcpus") == nil {
		vcpu.CreateAttr("current", strconv.Itoa(e.CPUs))
		return nil
	}
	for _, path := range []string{"vcpus", "cputune/vcpupin", "cputune/vcpusched"} {
		if found := root.FindElement(path); found != nil {
			return fmt.Errorf("its <%s> refers to individual CPUs; change both with 'virsh edit'", found.Tag)
		}
	}
	cell, ok := onlyCell(root)
	if !ok {
		return errors.New("its <numa> refers to individual CPUs; change both with 'virsh edit'")
	}
	cell.CreateAttr("cpus", strings.TrimSuffix(fmt.Sprint("0-", e.CPUs-1), "-0"))
	vcpu.RemoveAttr("current")
	vcpu.SetText(strconv.Itoa(e.CPUs))
	topology, cores := at(root, "cpu/topology"), e.CPUs
	for _, level := range []string{"threads", "sockets", "dies", "clusters"} {
		if n := max(1, number(topology.SelectAttrValue(level, ""))); cores%n == 0 {
			cores /= n
		} else {
			topology.CreateAttr(level, "1")
		}
	}
	topology.CreateAttr("cores", strconv.Itoa(cores))
	return nil
}

// onlyCell returns the NUMA cell that has all CPUs and memory, or a detached element for a guest without cells.
func onlyCell(root *etree.Element) (_ *etree.Element, ok bool) {
	return at(root, "cpu/numa/cell"), root.FindElement("cpu/numa") == nil || len(root.FindElements("cpu/numa/cell")) == 1
}

// setMemory sets both the maximum and the current allocation.
func (e *Edit) setMemory(root *etree.Element, now int64) error {
	kibibytes := strconv.FormatInt(e.Memory>>10, 10)
	set := func(size *etree.Element) {
		size.CreateAttr("unit", "KiB")
		size.SetText(kibibytes)
	}
	if e.Memory == 0 {
		return nil
	}
	if currentMemory(root) != e.Memory {
		set(at(root, "currentMemory"))
	}
	if e.Memory == now {
		return nil
	}
	if limit := bytesOf(at(root, "maxMemory"), "k"); limit > 0 && e.Memory >= limit {
		return fmt.Errorf("its memory must be less than its <maxMemory> of %s; change both with 'virsh edit'", api.FormatSize(limit))
	}
	if limit := bytesOf(at(root, "memtune/hard_limit"), "k"); limit > 0 && e.Memory > now {
		return errors.New("it has a <hard_limit>, beyond which the host would kill it; change both with 'virsh edit'")
	}
	cell, ok := onlyCell(root)
	if !ok || root.FindElement("devices/memory") != nil {
		return errors.New("its memory consists of several NUMA cells or modules; change them with 'virsh edit'")
	}
	cell.CreateAttr("memory", kibibytes)
	cell.CreateAttr("unit", "KiB")
	set(child(root, "memory"))
	return nil
}

func (e *Edit) setCPU(doc *etree.Document) error {
	if e.CPU == "" {
		return nil
	}
	wanted, err := read([]byte(e.CPU))
	if err != nil || sameCPU(doc, wanted.Root()) {
		return err
	}
	cpu := child(doc.Root(), "cpu")
	remove(cpu, "model", "vendor", "feature")
	if wanted.Root().SelectAttrValue("mode", "") != "host-passthrough" { // libvirt accepts them in no other mode
		remove(cpu, "cache[@mode='passthrough']", "maxphysaddr[@mode='passthrough']")
	}
	cpu.Attr = nil
	for _, a := range wanted.Root().Attr {
		cpu.CreateAttr(a.Key, a.Value)
	}
	for _, c := range wanted.Root().ChildElements() {
		cpu.AddChild(c)
	}
	return nil
}

func (e *Edit) addCDDrive(root *etree.Element) error {
	if e.CDDrive == "" || findDevice(root, "disk", e.CDDrive) != nil {
		return nil
	}
	disk := child(root, "devices").CreateElement("disk")
	disk.CreateAttr("type", "file")
	disk.CreateAttr("device", "cdrom")
	child(disk, "target").CreateAttr("dev", e.CDDrive)
	bus := map[bool]string{false: SATA, true: IDE}[strings.HasPrefix(e.CDDrive, "hd")] // earlier releases send no slot
	child(disk, "target").CreateAttr("bus", cmp.Or(e.CDSlot.Bus, bus))
	disk.CreateElement("readonly")
	e.CDSlot.Address.set(disk)
	return fit(root, disk)
}

// bootDevices returns the devices that an entry of a boot order stands for, those that are bootable now first.
func bootDevices(root *etree.Element, name string) []*etree.Element {
	all := slices.DeleteFunc(append(root.FindElements("devices/disk"), root.FindElements("devices/interface")...), func(d *etree.Element) bool {
		kind := d.SelectAttrValue("device", map[string]string{"disk": "disk", "interface": "network"}[d.Tag])
		return kind != name && deviceName(d) != name
	})
	order := func(d *etree.Element) int { return cmp.Or(number(attrAt(d, "boot", "order")), math.MaxInt) }
	slices.SortStableFunc(all, func(a, b *etree.Element) int { return cmp.Compare(order(a), order(b)) })
	return all
}

func (e *Edit) setBoot(root *etree.Element) error {
	var order []*etree.Element
	var names []string
	for _, name := range e.Boot {
		found := bootDevices(root, name)
		if len(found) == 0 {
			return fmt.Errorf("it has no boot device %q; specify disk, cdrom, network, a target such as vda, or a MAC address", name)
		}
		for _, d := range found {
			if !slices.Contains(order, d) {
				order, names = append(order, d), append(names, deviceName(d))
			}
		}
	}
	if now := settingsOf(root).Boot; len(order) == 0 || slices.Equal(now, names) || slices.Equal(now, e.Boot) {
		return nil
	}
	remove(root, "os/boot", "devices/*/boot")
	for i, d := range order {
		d.CreateElement("boot").CreateAttr("order", strconv.Itoa(i+1))
	}
	return nil
}

package domainedit

import (
	"bytes"
	"cmp"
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
	MaxCPUs     int         `json:"max_cpus,omitempty"`
	MaxMemory   int64       `json:"max_memory,omitempty"` // bytes
	CPU         string      `json:"cpu,omitempty"`        // a <cpu> element with the mode, model and features
	Boot        []string    `json:"boot,omitempty"`       // see api.GuestSetArgs
	Description *string     `json:"description,omitempty"`
	Interfaces  []Interface `json:"interfaces,omitempty"`
	CDDrive     string      `json:"cd_drive,omitempty"` // the target of a drive to add
	CDSlot      Slot        `json:"cd_slot,omitzero"`
	Tuning      Tuning      `json:"tuning,omitzero"`
	Panic       *bool       `json:"panic,omitempty"` // whether it has virtlvm's panic device
	Tags        *[]string   `json:"tags,omitempty"`  // all of them, sorted; empty, but not nil, for none

	Limits api.LimitChange `json:"limits,omitzero"`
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
	err = e.setCPUs(root)
	if err == nil {
		err = e.setMemory(root)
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
	if err == nil {
		err = setLimits(root, e.Limits)
	}
	if err != nil {
		return nil, api.NewError(api.KindBadRequest, err.Error())
	}
	if e.Memory != 0 || e.MaxMemory != 0 || e.CPU != "" {
		widenAddresses(root)
	}
	after, err := doc.WriteToBytes()
	if bytes.Equal(before, after) {
		return definition, nil
	}
	return after, err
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
	bus := map[bool]string{false: SATA, true: IDE}[strings.HasPrefix(e.CDDrive, "hd")] // the plans of earlier releases have no slot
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

package domainedit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// at returns an element, or an empty one.
func at(e *etree.Element, path string) *etree.Element {
	return cmp.Or(e.FindElement(path), etree.NewElement(""))
}

func attrAt(e *etree.Element, path, key string) string { return at(e, path).SelectAttrValue(key, "") }

// number returns 0 for anything but a number.
func number(text string) int {
	n, _ := strconv.Atoi(strings.TrimSpace(text)) //nolint:errcheck // an absent value counts as 0
	return n
}

// Settings describes a definition or a status file.
func Settings(document []byte) (api.GuestSettings, error) {
	doc, err := read(document)
	if err != nil {
		return api.GuestSettings{}, err
	}
	return settingsOf(domainOf(doc)), nil
}

func domainOf(doc *etree.Document) *etree.Element {
	return cmp.Or(doc.FindElement("domstatus/domain"), doc.Root())
}

func settingsOf(root *etree.Element) api.GuestSettings {
	size := sizeOf(root)
	room := roomOf(root)
	s := api.GuestSettings{
		CPUs: size.CPUs, Memory: size.Memory, MaxCPUs: room.CPUs, MaxMemory: room.Memory,
		CPU: cmp.Or(at(root, "cpu/model").Text(), attrAt(root, "cpu", "mode")), Description: at(root, "description").Text(),
		DiskLimit: guestTune(root).totals(), CPUWeight: cpuWeightOf(root), OtherLimits: otherLimits(root),
		PanicDevice: hasPanicDevice(root), Tags: tagsOf(root),
		Machine: attrAt(root, "os/type", "machine"), TPM: root.FindElement("devices/tpm") != nil,
		UEFI: attrAt(root, "os", "firmware") == "efi" || attrAt(root, "os/loader", "type") == "pflash",
	}
	for _, e := range root.FindElements("os/boot") {
		s.Boot = append(s.Boot, strings.Replace(e.SelectAttrValue("dev", ""), "hd", "disk", 1))
	}
	bootable := root.FindElements("devices/*[boot]")
	slices.SortFunc(bootable, func(a, b *etree.Element) int {
		return number(attrAt(a, "boot", "order")) - number(attrAt(b, "boot", "order"))
	})
	for _, e := range bootable {
		s.Boot = append(s.Boot, deviceName(e))
	}
	for _, e := range root.FindElements("devices/interface") {
		s.Interfaces = append(s.Interfaces, InterfaceOf(e))
	}
	for _, e := range root.FindElements("devices/disk[@device='cdrom']") {
		s.CDDrives = append(s.CDDrives, targetOf(e))
	}
	return s
}

// memoryOf rounds a size up to whole mebibytes, as libvirt does at the start.
func memoryOf(e *etree.Element) int64 {
	const mebibyte = 1 << 20
	return (bytesOf(e, "k") + mebibyte - 1) / mebibyte * mebibyte
}

// currentMemory is what the balloon leaves to the guest.
func currentMemory(root *etree.Element) int64 {
	return cmp.Or(memoryOf(at(root, "currentMemory")), memoryOf(at(root, "memory")))
}

func mebibytes(size int64) string { return fmt.Sprint(size>>20, " MiB") }

// topologyOf describes how the CPUs are arranged, or returns "".
func topologyOf(root *etree.Element) string {
	var levels []string
	for _, level := range []string{"sockets", "dies", "clusters", "cores", "threads"} {
		if n := number(attrAt(root, "cpu/topology", level)); n > 1 {
			levels = append(levels, fmt.Sprint(n, " ", level))
		}
	}
	return strings.Join(levels, " of ")
}

// deviceName returns the MAC address of an interface, or the target of a drive.
func deviceName(e *etree.Element) string {
	return cmp.Or(strings.ToLower(attrAt(e, "mac", "address")), attrAt(e, "target", "dev"), e.Tag)
}

func findDevice(root *etree.Element, tag, name string) *etree.Element {
	for _, e := range root.FindElements("devices/" + tag) {
		if deviceName(e) == name {
			return e
		}
	}
	return nil
}

func tuningOf(root, disk *etree.Element) string {
	if disk.SelectAttrValue("device", "") == "cdrom" { // libvirt drops the settings of an empty drive
		return ""
	}
	all := []any{cacheOf(at(disk, "driver")), attrAt(cmp.Or(threadedDevice(root, disk), disk), "driver", "iothread")}
	disk = disk.Copy()
	FitFormats(disk) // a running guest keeps the settings of its former format, without effect
	for _, key := range []string{"cache", "io", "discard", "discard_no_unref"} {
		all = append(all, attrAt(disk, "driver", key))
	}
	return fmt.Sprintln(all...)
}

// sameCPU allows for what libvirt does at a start: it resolves host-model to a vendor's model, and decides optional features.
func sameCPU(earlier *etree.Document, wanted *etree.Element) bool {
	have, live := cmp.Or(earlier.FindElement("domstatus/cpu"), at(domainOf(earlier), "cpu")), earlier.Root().Tag != "domain"
	mode := wanted.SelectAttrValue("mode", "custom")
	switch {
	case live && mode == "custom" && wanted.SelectElement("model") == nil, live && mode == "host-model" && have.SelectElement("vendor") != nil:
	case have.SelectAttrValue("mode", "custom") != mode, at(have, "model").Text() != at(wanted, "model").Text():
		return false
	}
	policies := func(cpu *etree.Element) map[string]string {
		all := map[string]string{}
		for _, e := range cpu.SelectElements("feature") {
			all[e.SelectAttrValue("name", "")] = e.SelectAttrValue("policy", "require")
		}
		return all
	}
	old := policies(have)
	for name, policy := range policies(wanted) {
		if policy != "optional" && (policy == "require") != (old[name] == "require") {
			return false
		}
	}
	return live || maps.Equal(old, policies(wanted))
}

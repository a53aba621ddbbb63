package prereq

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
)

// surroundingNeeds returns what libvirt requires of the host for a <domain> element, besides storage, networks and hardware. See
// qemuProcessPrepareHost, qemuProcessPrepareDomain and qemuExtDevicesStart in libvirt's src/qemu.
func surroundingNeeds(dom *etree.Element) (all []Need) {
	for _, place := range []struct {
		elements, attribute string
		kind                Type
		device              string
	}{
		{"devices/interface/filterref", "filter", Filter, "a network interface"},
		{"devices/interface/backend[@type='passt']", "type", Program, "a network interface"},
		{"devices/interface[@type='vdpa']/source", "dev", Path, "a network interface"},
		{"devices/filesystem/binary", "path", Path, "a filesystem device"},
		{"devices/input/source", "dev", Path, "an input device"},
		{"devices/input/source", "evdev", Path, "an input device"},
		{"devices/*[@type='dev']/source", "path", Path, "a character device"},
		{"devices/graphics/listen[@type='network']", "network", Network, "the console"},
		{"devices/graphics/gl", "rendernode", Path, "the console"},
		{"vcpu", "cpuset", CPUs, "its pinning"},
		{"cputune/*", "cpuset", CPUs, "its pinning"},
		{"numatune/*", "nodeset", Nodes, "its memory"},
	} {
		for _, e := range dom.FindElements(place.elements) {
			if name := e.SelectAttrValue(place.attribute, ""); name != "" {
				all = append(all, Need{Type: place.kind, Name: name, For: place.device})
			}
		}
	}
	if dom.FindElement("devices/vsock") != nil {
		all = append(all, Need{Type: Path, Name: "/dev/vhost-vsock", For: "the vsock device"})
	}
	if slices.ContainsFunc(dom.FindElements("devices/graphics"), usesOpenGL) { // libvirt chooses a render node there
		all = append(all, Need{Type: Path, Name: "/dev/dri", For: "the console"})
	}
	for _, backend := range dom.FindElements("devices/rng/backend[@model='random']") {
		if path := strings.TrimSpace(backend.Text()); path != "" && path != "/dev/random" && path != "/dev/urandom" {
			all = append(all, Need{Type: Path, Name: path, For: "the random number generator"})
		}
	}
	all = slices.Concat(all, controllerNeeds(dom), addressNeeds(dom))
	for _, page := range dom.FindElements("memoryBacking/hugepages/page") {
		size, err := strconv.ParseInt(page.SelectAttrValue("size", ""), 10, 64)
		if err != nil { // libvirt refuses that on every host
			continue
		}
		if bytes := domain.MemoryBytes(size, page.SelectAttrValue("unit", "")); bytes != int64(os.Getpagesize()) {
			all = append(all, Need{Type: HugePages, Name: fmt.Sprint(bytes>>10, "kB"), For: "its memory"})
		}
	}
	return all
}

// usesOpenGL reports whether a <graphics> element needs a render node.
func usesOpenGL(graphics *etree.Element) bool {
	return graphics.SelectAttrValue("type", "") == "egl-headless" ||
		graphics.SelectAttrValue("type", "") == "spice" && graphics.FindElement("gl[@enable='yes']") != nil
}

// addressNeeds returns the addresses on which the consoles listen. One that libvirt has filled in, from qemu.conf or from a network,
// is replaced on each host.
func addressNeeds(dom *etree.Element) (all []Need) {
	for _, listen := range dom.FindElements("devices/graphics/listen[@type='address']") {
		address, err := netip.ParseAddr(listen.SelectAttrValue("address", ""))
		isParticular := err == nil && !address.IsUnspecified() && !address.IsLoopback()
		if isParticular && listen.SelectAttrValue("fromConfig", "0") == "0" {
			all = append(all, Need{Type: Address, Name: address.String(), For: "the console"})
		}
	}
	return all
}

// checkAddress fails if the kernel would not let QEMU listen on an address.
func (h Host) checkAddress(name string) error {
	address, err := netip.ParseAddr(name)
	if err != nil {
		return err
	}
	family := "ipv6"
	if address.Is4() {
		family = "ipv4"
	}
	if readText(h.Resolver.Root+"/proc/sys/net/"+family+"/ip_nonlocal_bind") == "1" {
		return nil
	}
	present, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	for _, other := range present {
		if prefix, err := netip.ParsePrefix(other.String()); err == nil && prefix.Addr() == address.WithZone("").Unmap() {
			return nil
		}
	}
	return errors.New("the host does not have it; remove it with 'virsh edit', and set vnc_listen or spice_listen in qemu.conf")
}

// checkFilter follows the references between filters, as virNWFilterDefToInst in libvirt does. libvirt rules out loops only among
// the filters that exist when it defines one.
func (h Host) checkFilter(ctx context.Context, name string) error {
	names := []string{name}
	for i := 0; i < len(names); i++ {
		text, err := h.Libvirt.Filter(ctx, names[i])
		isMissing := api.KindOf(err) == api.KindNotFound
		switch {
		case isMissing && i == 0:
			return errors.New("it is undefined; define it with 'virsh nwfilter-define'")
		case isMissing:
			return fmt.Errorf("it refers to filter %s, which is undefined; define that with 'virsh nwfilter-define'", names[i])
		case err != nil:
			return err
		}

		doc := etree.NewDocument()
		if err := doc.ReadFromString(text); err != nil {
			return fmt.Errorf("cannot parse filter %s: %w", names[i], err)
		}
		for _, reference := range doc.FindElements("filter/filterref") {
			if next := reference.SelectAttrValue("filter", ""); !slices.Contains(names, next) {
				names = append(names, next)
			}
		}
	}
	return nil
}

// checkCPUs fails if the kernel would refuse a pinning. The cpuset controller needs all CPUs of the set to exist. Without it, libvirt
// only sets the affinity, for which one is enough.
func (h Host) checkCPUs(set string) error {
	const file = "/sys/devices/system/cpu/possible"
	controllers, isKnown := h.controllers()
	lacksController := isKnown && !slices.Contains(controllers, "cpuset")
	last := highest(readText(h.Resolver.Root + file))
	if lacksController && slices.ContainsFunc(bounds(set), func(cpu int) bool { return cpu <= last }) {
		return nil
	}
	return h.checkSet(set, file)
}

// checkSet fails if a set of CPUs or NUMA nodes goes beyond those in a file of sysfs. A kernel without that file leaves it to libvirt.
func (h Host) checkSet(set, file string) error {
	present := readText(h.Resolver.Root + file)
	if present != "" && highest(set) > highest(present) {
		return fmt.Errorf("the host has only %s; change that with 'virsh edit'", present)
	}
	return nil
}

// bounds returns the numbers in a list such as "0-3,8,^2", apart from the exclusions.
func bounds(set string) (numbers []int) {
	for part := range strings.FieldsFuncSeq(set, func(r rune) bool { return r == ',' || r == '-' }) {
		if number, err := strconv.Atoi(strings.TrimSpace(part)); err == nil {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

func highest(set string) int { return slices.Max(append(bounds(set), 0)) }

// checkHugePages fails unless the host has, or may allocate, pages of a size such as "2048kB".
func (h Host) checkHugePages(size string) error {
	dir := "/sys/kernel/mm/hugepages/hugepages-" + size
	for _, file := range []string{"/nr_hugepages", "/nr_overcommit_hugepages"} {
		if count := readText(h.Resolver.Root + dir + file); count != "" && count != "0" {
			return nil
		}
	}
	return fmt.Errorf("the host has none; reserve them in %s/nr_hugepages", dir)
}

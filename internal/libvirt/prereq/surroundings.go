package prereq

import (
	"context"
	"errors"
	"fmt"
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
	for _, page := range dom.FindElements("memoryBacking/hugepages/page") {
		size, err := strconv.ParseInt(page.SelectAttrValue("size", ""), 10, 64)
		if err != nil { // libvirt refuses that on every host
			continue
		}
		kibibytes := domain.MemoryBytes(size, page.SelectAttrValue("unit", "")) >> 10
		all = append(all, Need{Type: HugePages, Name: fmt.Sprint(kibibytes, "kB"), For: "its memory"})
	}
	return all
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
	controllers, err := os.ReadFile(h.Resolver.Root + "/sys/fs/cgroup/cgroup.controllers")
	lacksController := err == nil && !slices.Contains(strings.Fields(string(controllers)), "cpuset")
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

package domainedit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// Growth is what a running guest can take of a larger size.
type Growth struct {
	// From and To are its size before and afterwards.
	From, To api.GuestSize
	// Module is the <memory> element of the DIMM to add, or "". It names its slot, so that libvirt cannot add it twice.
	Module string
	// Step is the unit in which its memory grows, in bytes.
	Step int64
	// Obstacles say why it gets less than was wanted. Each continues the words "the running guest".
	Obstacles []string
}

// GrowthOf reads the <domain> document or the status file of a running guest. It ignores what the guest already has of wanted.
func GrowthOf(live []byte, wanted api.GuestSize) (Growth, error) {
	doc, err := read(live)
	if err != nil {
		return Growth{}, err
	}
	root := domainOf(doc)
	g := Growth{From: sizeOf(root), To: sizeOf(root), Step: memoryStep(root)}
	if wanted.CPUs > g.From.CPUs {
		g.addCPUs(root, wanted.CPUs)
	}
	if wanted.Memory > g.From.Memory {
		g.addMemory(root, wanted.Memory)
	}
	return g, nil
}

func (g *Growth) addCPUs(root *etree.Element, wanted int) {
	g.To.CPUs = min(wanted, limitsOf(root).CPUs)
	if g.To.CPUs < wanted {
		g.hinder("has no room for more CPUs than %d; --max-cpus sets the room for its next start", g.To.CPUs)
	}
}

func (g *Growth) addMemory(root *etree.Element, wanted int64) {
	limit := limitsOf(root).Memory
	if wanted > limit {
		g.hinder("has no room for more memory than %s; --max-memory sets the room for its next start", api.FormatSize(limit))
	}
	missing := min(wanted, limit) - g.From.Memory
	if missing == 0 {
		return
	}

	slot, isFree := freeMemorySlot(root)
	if !isFree {
		g.hinder("has no free memory slot")
		return
	}
	if len(root.FindElements("cpu/numa/cell")) != 1 || !hasOnlyDIMMs(root) {
		g.hinder("has several NUMA cells or special memory devices; add its memory with 'virsh attach-device'")
		return
	}
	if missing%g.Step != 0 {
		g.hinder("takes memory only in multiples of %s", api.FormatSize(g.Step))
	}
	size := missing - missing%g.Step
	if size == 0 {
		return
	}
	g.To.Memory += size
	g.Module = fmt.Sprintf("<memory model='dimm'><target><size unit='KiB'>%d</size><node>0</node></target>"+
		"<address type='dimm' slot='%d'/></memory>", size>>10, slot)
}

func (g *Growth) hinder(format string, args ...any) {
	g.Obstacles = append(g.Obstacles, fmt.Sprintf(format, args...))
}

func freeMemorySlot(root *etree.Element) (slot int, isFree bool) {
	var used []int
	for _, address := range root.FindElements("devices/memory/address[@type='dimm']") {
		used = append(used, number(address.SelectAttrValue("slot", "")))
	}
	for slices.Contains(used, slot) {
		slot++
	}
	return slot, slot < number(attrAt(root, "maxMemory", "slots"))
}

// memoryStep returns the size of Linux's memory blocks in a guest; it ignores a module that is not a multiple of them. If the memory
// at boot ends at 64 GiB or above, they are the largest that divide that address (probe_memory_block_size in arch/x86/mm/init_64.c).
func memoryStep(root *etree.Element) int64 {
	const smallest, largest, threshold = 128 << 20, 2 << 30, 64 << 30
	hole := int64(1 << 30) // for devices, below 4 GiB
	if strings.Contains(attrAt(root, "os/type", "machine"), "q35") {
		hole = 2 << 30
	}
	end := bootMemory(root) + hole
	if end < threshold {
		return smallest
	}
	step := int64(largest)
	for step > smallest && end%step != 0 {
		step /= 2
	}
	return step
}

// Plugged returns the size of a running guest that has got CPUs or DIMMs beyond those for its boot, and otherwise the zero value.
// Memory is 0 if it also has devices whose memory it need not use.
func Plugged(live []byte) (api.GuestSize, error) {
	doc, err := read(live)
	if err != nil {
		return api.GuestSize{}, err
	}
	root := domainOf(doc)
	if !hasAddedCPUs(root) && !slices.ContainsFunc(modulesOf(root), isDIMM) {
		return api.GuestSize{}, nil
	}
	size := sizeOf(root)
	if !hasOnlyDIMMs(root) {
		size.Memory = 0
	}
	return size, nil
}

// Offline describes, like Differences, what an operating system lacks of a plugged size. It ignores a figure of 0 in online.
func Offline(plugged, online api.GuestSize) (all []string) {
	if online.CPUs != 0 && online.CPUs < plugged.CPUs {
		all = append(all, fmt.Sprintf("CPUs online in the guest: %d instead of %d", plugged.CPUs, online.CPUs))
	}
	if online.Memory != 0 && online.Memory < plugged.Memory {
		all = append(all, fmt.Sprintf("memory online in the guest: %s instead of %s", mebibytes(plugged.Memory), mebibytes(online.Memory)))
	}
	return all
}

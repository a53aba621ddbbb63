package domainedit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

const (
	// memorySlots is how often a guest can get more memory between two starts.
	memorySlots = 32
	// leastRoom keeps a <maxMemory> that a guest has used up, because QEMU refuses one that equals the memory at boot. It
	// does not count as room.
	leastRoom = 1 << 20
)

// sizeOf returns what a guest has, including its memory modules.
func sizeOf(root *etree.Element) api.GuestSize {
	return api.GuestSize{
		CPUs:   number(cmp.Or(attrAt(root, "vcpu", "current"), at(root, "vcpu").Text(), "1")),
		Memory: memoryOf(at(root, "memory")),
	}
}

// limitsOf returns what a guest can have without a restart. That is its size if it has no room.
func limitsOf(root *etree.Element) api.GuestSize {
	limits := sizeOf(root)
	limits.CPUs = max(limits.CPUs, number(at(root, "vcpu").Text()))
	if memory := memoryOf(at(root, "maxMemory")); memory > limits.Memory+leastRoom {
		limits.Memory = memory
	}
	return limits
}

// roomOf is limitsOf with 0 where the guest has no room.
func roomOf(root *etree.Element) (room api.GuestSize) {
	size := sizeOf(root)
	limits := limitsOf(root)
	if limits.CPUs > size.CPUs {
		room.CPUs = limits.CPUs
	}
	if limits.Memory > size.Memory {
		room.Memory = limits.Memory
	}
	return room
}

func growsMemory(root *etree.Element) bool { return root.SelectElement("maxMemory") != nil }

// growsCPUs also holds for a guest that has used up its room for CPUs. It then has room for memory, or the mark of markUsedRoom.
func growsCPUs(root *etree.Element) bool {
	return roomOf(root).CPUs > 0 || growsMemory(root) || hasAddedCPUs(root)
}

func hasAddedCPUs(root *etree.Element) bool {
	return root.FindElement("vcpus/vcpu[@enabled='yes'][@hotpluggable='yes']") != nil
}

// markUsedRoom declares the last CPU as an added one, because libvirt drops a current number that equals the maximum.
func markUsedRoom(root *etree.Element, count int) {
	list := child(root, "vcpus")
	for id := range count {
		vcpu := list.CreateElement("vcpu")
		vcpu.CreateAttr("id", strconv.Itoa(id))
		vcpu.CreateAttr("enabled", "yes")
		vcpu.CreateAttr("hotpluggable", "no")
		if id == count-1 {
			vcpu.CreateAttr("hotpluggable", "yes")
		}
	}
}

// RenewRoom raises those maxima to the ones in usual that the edit would exceed. A guest that was not meant to grow gets no room.
func (e *Edit) RenewRoom(definition []byte, usual api.GuestSize) error {
	doc, err := read(definition)
	if err != nil {
		return err
	}
	root := doc.Root()
	limits := limitsOf(root)
	if e.CPUs > limits.CPUs && growsCPUs(root) {
		e.MaxCPUs = cmp.Or(e.MaxCPUs, usual.CPUs)
	}
	if e.Memory > limits.Memory && growsMemory(root) {
		e.MaxMemory = cmp.Or(e.MaxMemory, usual.Memory)
	}
	return nil
}

// setCPUs keeps the maximum of a guest that is meant to grow, unless the new number exceeds it.
func (e *Edit) setCPUs(root *etree.Element) error {
	now := sizeOf(root).CPUs
	limitNow := limitsOf(root).CPUs
	count := cmp.Or(e.CPUs, now)
	grows := growsCPUs(root)
	limit := count
	if grows {
		limit = max(count, limitNow)
	}
	limit = cmp.Or(e.MaxCPUs, limit)
	if limit < count {
		return fmt.Errorf("a maximum of %d CPUs is less than the %d of the guest; specify at least %[2]d", limit, count)
	}
	if count == now && limit == limitNow {
		return nil
	}

	if limit != limitNow {
		if err := limitCPUs(root, limit, limit > count || grows); err != nil {
			return err
		}
	}
	remove(root, "vcpus") // it says which of them were added to a running guest
	vcpu := child(root, "vcpu")
	vcpu.SetText(strconv.Itoa(limit))
	vcpu.RemoveAttr("current")
	if count < limit {
		vcpu.CreateAttr("current", strconv.Itoa(count))
	}
	keepsRoom := grows && e.MaxCPUs == 0
	if keepsRoom && !growsCPUs(root) {
		markUsedRoom(root, count)
	}
	return nil
}

// limitCPUs adapts what describes all possible CPUs.
func limitCPUs(root *etree.Element, limit int, grows bool) error {
	for _, path := range []string{"cputune/vcpupin", "cputune/vcpusched"} {
		if found := root.FindElement(path); found != nil {
			return fmt.Errorf("its <%s> refers to individual CPUs; change both with 'virsh edit'", found.Tag)
		}
	}
	cell, ok := onlyCell(root)
	if !ok {
		return errors.New("its <numa> refers to individual CPUs; change both with 'virsh edit'")
	}
	cell.CreateAttr("cpus", allCPUs(limit))

	// Room must not give a guest several cores, with which it could not migrate between some releases of QEMU. Windows, however,
	// limits the sockets.
	topology := at(root, "cpu/topology")
	mayBeWindows := root.FindElement("features/hyperv") != nil || attrAt(root, "clock", "offset") == "localtime"
	if grows && !mayBeWindows && topology.SelectAttrValue("cores", "") == "1" {
		arrange(topology, limit, "sockets")
		return nil
	}
	arrange(topology, limit, "cores")
	return nil
}

// arrange distributes CPUs by changing one level of a topology. It keeps the others as far as the number allows it.
func arrange(topology *etree.Element, cpus int, varied string) {
	for _, level := range []string{"threads", "sockets", "dies", "clusters", "cores"} {
		if level == varied {
			continue
		}
		if n := max(1, number(topology.SelectAttrValue(level, ""))); cpus%n == 0 {
			cpus /= n
		} else {
			topology.CreateAttr(level, "1")
		}
	}
	topology.CreateAttr(varied, strconv.Itoa(cpus))
}

func allCPUs(count int) string { return strings.TrimSuffix(fmt.Sprint("0-", count-1), "-0") }

// onlyCell returns the NUMA cell that has all CPUs and memory, or a detached element for a guest without cells.
func onlyCell(root *etree.Element) (_ *etree.Element, ok bool) {
	return at(root, "cpu/numa/cell"), root.FindElement("cpu/numa") == nil || len(root.FindElements("cpu/numa/cell")) == 1
}

// setMemory sets what the guest starts with, what its balloon leaves to it, and what it can grow to.
func (e *Edit) setMemory(root *etree.Element) error {
	now := sizeOf(root).Memory
	limitNow := limitsOf(root).Memory
	size := cmp.Or(e.Memory, now)
	limit := cmp.Or(e.MaxMemory, max(size, limitNow))
	if limit < size {
		return fmt.Errorf("a maximum of %s is less than the %s of memory of the guest; specify at least %dM",
			api.FormatSize(limit), api.FormatSize(size), size>>20)
	}
	if e.Memory != 0 && currentMemory(root) != size {
		setSize(at(root, "currentMemory"), size)
	}
	if size != now {
		if err := resizeMemory(root, size); err != nil {
			return err
		}
	}
	wantsNoRoom := e.MaxMemory != 0 && e.MaxMemory == size && len(modulesOf(root)) == 0
	if wantsNoRoom {
		remove(root, "maxMemory")
		removePlainCell(root)
		return nil
	}
	isChanged := size != now || limit != limitNow
	if isChanged && (e.MaxMemory != 0 || growsMemory(root)) {
		limitMemory(root, max(limit, size+leastRoom))
	}
	return nil
}

// removePlainCell removes a NUMA cell such as limitMemory adds, with which libvirt's tools cannot change the memory. It keeps one
// that has other settings, or that another element refers to.
func removePlainCell(root *etree.Element) {
	cells := root.FindElements("cpu/numa/*")
	if len(cells) != 1 || len(cells[0].ChildElements()) > 0 {
		return
	}
	isSpecial := func(a etree.Attr) bool { return !slices.Contains([]string{"id", "cpus", "memory", "unit"}, a.Key) }
	exists := func(path string) bool { return root.FindElement(path) != nil }
	references := []string{
		"numatune/memnode", "memoryBacking/hugepages/page[@nodeset]", "devices/*/target/node",
		"devices/*/acpi[@nodeset]",
	}
	if !slices.ContainsFunc(cells[0].Attr, isSpecial) && !slices.ContainsFunc(references, exists) {
		remove(root, "cpu/numa")
	}
}

// resizeMemory makes all memory part of the base, which frees the slots.
func resizeMemory(root *etree.Element, size int64) error {
	if root.FindElement("memtune/hard_limit") != nil && size > sizeOf(root).Memory {
		return errors.New("it has a <hard_limit>, beyond which the host would kill it; change both with 'virsh edit'")
	}
	cell, ok := onlyCell(root)
	if !ok {
		return errors.New("its memory consists of several NUMA cells; change them with 'virsh edit'")
	}
	if slices.ContainsFunc(modulesOf(root), isSpecialModule) {
		return errors.New("it has a memory device other than an ordinary DIMM; change its memory with 'virsh edit'")
	}
	remove(root, "devices/memory")
	setCellMemory(cell, size)
	setSize(child(root, "memory"), size)
	return nil
}

// limitMemory also adds the NUMA cell without which libvirt before 9.6 refuses the limit.
func limitMemory(root *etree.Element, limit int64) {
	maximum := child(root, "maxMemory")
	if number(maximum.SelectAttrValue("slots", "")) == 0 {
		maximum.CreateAttr("slots", strconv.Itoa(memorySlots))
	}
	setSize(maximum, limit)
	if root.FindElement("cpu/numa/cell") != nil {
		return
	}
	cell := child(child(root, "cpu"), "numa").CreateElement("cell")
	cell.CreateAttr("id", "0")
	cell.CreateAttr("cpus", allCPUs(limitsOf(root).CPUs))
	setCellMemory(cell, bootMemory(root))
}

func setSize(e *etree.Element, size int64) {
	e.CreateAttr("unit", "KiB")
	e.SetText(strconv.FormatInt(size>>10, 10))
}

func setCellMemory(cell *etree.Element, size int64) {
	cell.CreateAttr("memory", strconv.FormatInt(size>>10, 10))
	cell.CreateAttr("unit", "KiB")
}

func modulesOf(root *etree.Element) []*etree.Element { return root.FindElements("devices/memory") }

func moduleSize(module *etree.Element) int64 { return memoryOf(at(module, "target/size")) }

func isDIMM(module *etree.Element) bool { return module.SelectAttrValue("model", "") == "dimm" }

// hasOnlyDIMMs reports whether all of a guest's <memory> is ordinary memory to it.
func hasOnlyDIMMs(root *etree.Element) bool {
	return !slices.ContainsFunc(modulesOf(root), func(module *etree.Element) bool { return !isDIMM(module) })
}

// isSpecialModule reports whether a module differs from the base memory, also in how the host backs it.
func isSpecialModule(module *etree.Element) bool {
	hasOwnBacking := module.SelectElement("source") != nil || module.SelectAttr("access") != nil || module.SelectAttr("discard") != nil
	return !isDIMM(module) || hasOwnBacking
}

// bootMemory returns the memory of a guest without its modules.
func bootMemory(root *etree.Element) int64 {
	size := sizeOf(root).Memory
	for _, module := range modulesOf(root) {
		size -= moduleSize(module)
	}
	return size
}

// cellsOf describes the NUMA cells, including their modules, or returns "".
func cellsOf(root *etree.Element) string {
	var cells []string
	for index, cell := range root.FindElements("cpu/numa/cell") {
		base := cell.Copy()
		base.SetText(cell.SelectAttrValue("memory", ""))
		size := memoryOf(base)
		for _, module := range modulesOf(root) {
			if number(at(module, "target/node").Text()) == index {
				size += moduleSize(module)
			}
		}
		cells = append(cells, mebibytes(size)+" with CPUs "+cell.SelectAttrValue("cpus", "none"))
	}
	return strings.Join(cells, " and ")
}

// limitFollows reports whether a maximum differs only because it equals a new size.
func limitFollows[N int | int64](from, fromLimit, to, toLimit N) bool {
	return toLimit == to && fromLimit <= max(from, to)
}

package domainedit

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// Differences describes what a definition changes in an earlier definition or in the status file of the running guest.
// Added and removed disks are not included.
func Differences(earlier, definition []byte) ([]string, error) {
	return DifferencesIn(earlier, definition, func(Setting) bool { return true })
}

// DifferencesIn is Differences for the selected settings.
func DifferencesIn(earlier, definition []byte, isSelected func(Setting) bool) ([]string, error) {
	c, err := compareAll(earlier, definition, isSelected)
	if err != nil {
		return nil, err
	}
	return c.texts, nil
}

// Pending is Differences, and also returns their kinds; see api.GuestSettings.PendingKinds.
func Pending(status, definition []byte) (texts, kinds []string, _ error) {
	c, err := compareAll(status, definition, func(Setting) bool { return true })
	if err != nil {
		return nil, nil, err
	}
	return c.texts, c.kinds, nil
}

func compareAll(earlier, definition []byte, isSelected func(Setting) bool) (*comparison, error) {
	before, err := read(earlier)
	if err != nil {
		return nil, err
	}
	after, err := read(definition)
	if err != nil {
		return nil, err
	}

	c := &comparison{earlier: before, old: domainOf(before), wanted: after.Root()}
	c.from = settingsOf(c.old)
	c.to = settingsOf(c.wanted)
	for _, setting := range settingTable {
		if isSelected(setting) {
			c.compare(setting)
		}
	}
	return c, nil
}

// comparison collects the differences between two guests. It leaves out what follows from another difference.
type comparison struct {
	earlier     *etree.Document
	old, wanted *etree.Element // their <domain>
	from, to    api.GuestSettings
	texts       []string
	kinds       []string // of the texts, each once
}

func (c *comparison) compare(s Setting) {
	known := len(c.texts)
	if s.inResult != nil {
		s.inResult(c, s.Name)
	} else if s.read != nil {
		c.differ(s.Name, s.read(c.from), s.read(c.to))
	}

	kind := cmp.Or(s.pendingKind, api.PendingOther)
	if len(c.texts) > known && !slices.Contains(c.kinds, kind) {
		c.kinds = append(c.kinds, kind)
	}
}

// unlisted is the Setting.inResult of one that only plans list.
func unlisted(*comparison, string) {}

func (c *comparison) differ(what, from, to string) {
	if from != to {
		c.texts = append(c.texts, what+": "+changeText(from, to))
	}
}

func (c *comparison) differInList(what string, from, to []string) {
	c.differ(what, strings.Join(from, ","), strings.Join(to, ","))
}

func (c *comparison) memory(name string) {
	c.differ(name, mebibytes(c.from.Memory), mebibytes(c.to.Memory))
}

func (c *comparison) maxCPUs(name string) {
	from := limitsOf(c.old).CPUs
	to := limitsOf(c.wanted).CPUs
	if !limitFollows(c.from.CPUs, from, c.to.CPUs, to) {
		c.differ(name, strconv.Itoa(from), strconv.Itoa(to))
	}
}

func (c *comparison) maxMemory(name string) {
	from := limitsOf(c.old).Memory
	to := limitsOf(c.wanted).Memory
	if !limitFollows(c.from.Memory, from, c.to.Memory, to) {
		c.differ(name, mebibytes(from), mebibytes(to))
	}
}

func (c *comparison) topology(name string) {
	if c.from.CPUs == c.to.CPUs && limitsOf(c.old).CPUs == limitsOf(c.wanted).CPUs {
		c.differ(name, topologyOf(c.old), topologyOf(c.wanted))
	}
}

func (c *comparison) cells(name string) {
	if sizeOf(c.old) == sizeOf(c.wanted) && limitsOf(c.old) == limitsOf(c.wanted) {
		c.differ(name, cellsOf(c.old), cellsOf(c.wanted))
	}
}

// balloon allows for a guest without a balloon driver, which keeps more than the definition gives it, and for a virtio-mem device,
// which can hold back some.
func (c *comparison) balloon(name string) {
	from := currentMemory(c.old)
	to := currentMemory(c.wanted)
	if c.from.Memory == c.to.Memory && from < to && hasOnlyDIMMs(c.old) {
		c.differ(name, mebibytes(from), mebibytes(to))
	}
}

// cpuModel says "CPU", because the features count too.
func (c *comparison) cpuModel(string) {
	if sameCPU(c.earlier, at(c.wanted, "cpu")) {
		return
	}
	from := c.from.CPU
	if from == c.to.CPU {
		from = "the same with other features"
	}
	c.differ("CPU", from, c.to.CPU)
}

func (c *comparison) description(name string) {
	c.differ(name, strconv.Quote(c.from.Description), strconv.Quote(c.to.Description))
}

func (c *comparison) interfaces(name string) {
	remaining := map[string]string{}
	for _, nic := range c.from.Interfaces {
		remaining[nic.MAC] = nic.String()
	}
	for _, nic := range c.to.Interfaces {
		c.differ(name+" "+nic.MAC, remaining[nic.MAC], nic.String())
		delete(remaining, nic.MAC)
	}
	for _, mac := range slices.Sorted(maps.Keys(remaining)) {
		c.differ(name+" "+mac, remaining[mac], "")
	}
}

func (c *comparison) tuning(name string) {
	for _, disk := range c.wanted.FindElements("devices/disk") {
		was := findDevice(c.old, "disk", targetOf(disk))
		if was != nil && tuningOf(c.old, was) != tuningOf(c.wanted, disk) {
			c.texts = append(c.texts, name+" "+targetOf(disk))
		}
	}
}

func (c *comparison) cpuWeight(name string) {
	from := c.from.CPUWeight
	to := c.to.CPUWeight
	isLive := c.old.Parent().Tag == "domstatus"
	if isLive && from == DefaultCPUWeight && to == 0 { // a running guest cannot lose its weight, only get the default one
		return
	}
	c.differ(name, unlessZero(from, strconv.Itoa), unlessZero(to, strconv.Itoa))
}

// otherLimits compares those that neither the disk limit nor the description of an interface contains.
func (c *comparison) otherLimits(string) {
	c.differ("CPU time", quotaOf(c.old), quotaOf(c.wanted))
	for _, nic := range c.wanted.FindElements("devices/interface") {
		if was := findDevice(c.old, "interface", deviceName(nic)); was != nil {
			c.differ("limits of interface "+deviceName(nic), unevenLimitOf(was), unevenLimitOf(nic))
		}
	}
}

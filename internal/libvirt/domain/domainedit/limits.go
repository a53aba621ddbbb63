package domainedit

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// DefaultCPUWeight is that of a guest without <shares> on a host with cgroup v2.
const DefaultCPUWeight = 100

// Bounds of the burst of the traffic from a guest, in KiB. The host drops what exceeds it, so it must fit the largest packets.
const (
	leastBurst = 128
	mostBurst  = 256 << 10
)

func orNone(text string) string { return cmp.Or(text, api.NoLimit) }

// changeText describes the change of a value, or returns "".
func changeText(from, to string) string {
	if from == to {
		return ""
	}
	return orNone(to) + " instead of " + orNone(from)
}

func cpuWeightOf(root *etree.Element) int { return number(at(root, "cputune/shares").Text()) }

// setCPUWeight removes the weight for 0.
func setCPUWeight(root *etree.Element, weight int) {
	if weight == cpuWeightOf(root) {
		return
	}
	if weight != 0 {
		child(child(root, "cputune"), "shares").SetText(strconv.Itoa(weight))
		return
	}
	remove(root, "cputune/shares")
	if len(at(root, "cputune").ChildElements()) == 0 {
		remove(root, "cputune")
	}
}

func setLimits(root *etree.Element, change api.LimitChange) error {
	if change.CPUWeight != nil {
		setCPUWeight(root, *change.CPUWeight)
	}
	return setDiskLimit(root, change.DiskLimit)
}

// ChangesLimits reports whether an edit sets or removes a limit.
func (e *Edit) ChangesLimits() bool {
	return e.Limits != api.LimitChange{} || slices.ContainsFunc(e.Interfaces, func(i Interface) bool { return i.SetsLimit })
}

// averagesOf returns the limits of an <interface> in bytes per second, as the guest sees the directions.
func averagesOf(nic *etree.Element) (in, out int64) {
	average := func(path string) int64 { return int64(number(attrAt(nic, path, "average"))) * api.MinRate }
	return average("bandwidth/inbound"), average("bandwidth/outbound")
}

// limitOf returns the limit that an <interface> has in both directions, or 0.
func limitOf(nic *etree.Element) int64 {
	in, out := averagesOf(nic)
	if in != out {
		return 0
	}
	return in
}

// unevenLimitOf describes the limits of an <interface> if they depend on the direction, and returns "" otherwise.
func unevenLimitOf(nic *etree.Element) string {
	in, out := averagesOf(nic)
	if in == out {
		return ""
	}
	var parts []string
	if in != 0 {
		parts = append(parts, api.FormatLimit(in)+" inbound")
	}
	if out != 0 {
		parts = append(parts, api.FormatLimit(out)+" outbound")
	}
	return strings.Join(parts, " and ")
}

// setBandwidth limits an <interface> in each direction, or removes its limits for 0. A guaranteed floor stays.
func setBandwidth(nic *etree.Element, limit int64) {
	if in, out := averagesOf(nic); in == limit && out == limit {
		return
	}
	floor := attrAt(nic, "bandwidth/inbound", "floor")
	remove(nic, "bandwidth")
	if floor != "" {
		child(child(nic, "bandwidth"), "inbound").CreateAttr("floor", floor)
	}
	if limit == 0 {
		return
	}

	average := limit / api.MinRate
	bandwidth := child(nic, "bandwidth")
	child(bandwidth, "inbound").CreateAttr("average", fmt.Sprint(average))
	outbound := child(bandwidth, "outbound")
	outbound.CreateAttr("average", fmt.Sprint(average))
	outbound.CreateAttr("burst", fmt.Sprint(min(max(average/4, leastBurst), mostBurst)))
}

// otherLimits describes the limits that only virsh can set.
func otherLimits(root *etree.Element) []string {
	all := otherDiskLimits(root)
	for _, nic := range root.FindElements("devices/interface") {
		if text := unevenLimitOf(nic); text != "" {
			all = append(all, "interface "+deviceName(nic)+": "+text)
		}
	}
	if text := quotaOf(root); text != "" {
		all = append(all, "CPU time: "+text)
	}
	return all
}

// quotaOf describes the caps on the CPU time of a guest, or returns "". A quota below 1 is none.
func quotaOf(root *etree.Element) string {
	const defaultPeriod = 100_000 // microseconds
	var parts []string
	for _, scope := range []struct{ prefix, subject string }{{"", "for each virtual CPU"}, {"global_", "for the guest"}} {
		quota := number(at(root, "cputune/"+scope.prefix+"quota").Text())
		period := cmp.Or(number(at(root, "cputune/"+scope.prefix+"period").Text()), defaultPeriod)
		if quota > 0 {
			parts = append(parts, fmt.Sprintf("%d%% of a CPU %s", 100*quota/period, scope.subject))
		}
	}
	return strings.Join(parts, " and ")
}

// WithLimitsOf returns an earlier definition of a guest with the limits of its present one, or the argument itself if it has them.
// An unreadable present definition has none to keep.
func WithLimitsOf(definition, present []byte) ([]byte, error) {
	doc, err := read(definition)
	if err != nil {
		return nil, err
	}
	now, err := read(present)
	if err != nil {
		return definition, nil //nolint:nilerr // it must be replaceable
	}
	before, _ := doc.WriteToBytes() //nolint:errcheck // a buffer never fails

	root := doc.Root()
	keepDiskLimit(root, now.Root())
	setCPUWeight(root, cpuWeightOf(now.Root()))
	for _, nic := range root.FindElements("devices/interface") {
		if successor := findDevice(now.Root(), "interface", deviceName(nic)); successor != nil {
			keepBandwidth(nic, successor)
		}
	}

	after, err := doc.WriteToBytes()
	if bytes.Equal(before, after) {
		return definition, nil
	}
	return after, err
}

func keepBandwidth(nic, present *etree.Element) {
	if limitOf(nic) == limitOf(present) && unevenLimitOf(nic) == unevenLimitOf(present) {
		return
	}
	remove(nic, "bandwidth")
	if bandwidth := present.SelectElement("bandwidth"); bandwidth != nil {
		nic.AddChild(bandwidth.Copy())
	}
}

package domainedit

import (
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"

	"virtlvm/internal/api"
)

// A guest's disk limit is the <iotune> of each of its hard disks, in one throttle group. libvirt requires equal values within a group.
// An element in <metadata> repeats them, but counts only while the guest has no disk, as during the replacement of its only one.
const (
	// DiskLimitGroup is the name of that group.
	DiskLimitGroup = "virtlvm"
	// DiskLimitNamespace is that of the element. Its last part is the version of the format.
	DiskLimitNamespace = "urn:virtlvm:disk-limit:1"
	// DiskLimitPrefix stands for DiskLimitNamespace in the documents that virtlvm writes.
	DiskLimitPrefix = "virtlvm-limit"

	// WriteLimitGroup begins the name of the throttle group of a disk whose writes are limited during a block job. The rest encodes the
	// disk's previous settings as a query string, so that any daemon can restore them from the running guest alone.
	WriteLimitGroup = "virtlvm-limit-1?"
)

// Children of <iotune>.
const (
	totalIOPS  = "total_iops_sec"
	totalBytes = "total_bytes_sec"
	groupName  = "group_name"
)

const diskLimitPath = "metadata/*[namespace-uri()='" + DiskLimitNamespace + "']"

// ioTune is the content of an <iotune> element. It has no zeros.
type ioTune map[string]string

func tuneFor(limit api.DiskLimit) ioTune {
	tune := ioTune{}
	for name, n := range map[string]int64{totalIOPS: limit.IOPS, totalBytes: limit.Bytes} {
		if n != 0 {
			tune[name] = strconv.FormatInt(n, 10)
			tune[groupName] = DiskLimitGroup
		}
	}
	return tune
}

func tuneIn(parent *etree.Element) ioTune {
	tune := ioTune{}
	for _, e := range parent.ChildElements() {
		if value := strings.TrimSpace(e.Text()); value != "0" && value != "" {
			tune[e.Tag] = value
		}
	}
	return tune
}

func tuneOf(disk *etree.Element) ioTune { return tuneIn(at(disk, "iotune")) }

func (t ioTune) isGuestLimit() bool { return t[groupName] == DiskLimitGroup }

func (t ioTune) totals() api.DiskLimit {
	return api.DiskLimit{IOPS: int64(number(t[totalIOPS])), Bytes: int64(number(t[totalBytes]))}
}

// own returns the settings of a disk without the limit for a block job, and whether it has that limit.
func (t ioTune) own() (_ ioTune, isPaced bool) {
	query, isPaced := strings.CutPrefix(t[groupName], WriteLimitGroup)
	if !isPaced {
		return t, false
	}
	saved, _ := url.ParseQuery(query) //nolint:errcheck // virtlvm has encoded it
	saved.Del("disk")
	own := ioTune{}
	for name := range saved {
		own[name] = saved.Get(name)
	}
	return own, true
}

// others describes the values besides the totals. libvirt keeps the length of a burst that has been removed.
func (t ioTune) others() (all []string) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		burst, isLength := strings.CutSuffix(name, "_length")
		isDefaultLength := isLength && (t[burst] == "" || t[name] == "1")
		if !isDefaultLength && name != totalIOPS && name != totalBytes && name != groupName {
			all = append(all, name+"="+t[name])
		}
	}
	return all
}

// String describes the limit of one disk, or returns "".
func (t ioTune) String() string {
	text := strings.Trim(t.totals().String()+","+strings.Join(t.others(), ","), ",")
	switch {
	case text == "", t.isGuestLimit():
		return text
	case t[groupName] == "":
		return text + " by itself"
	}
	return text + " in group " + t[groupName]
}

func (t ioTune) write(parent *etree.Element, prefix string) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		parent.CreateElement(prefix + name).SetText(t[name])
	}
}

func (t ioTune) set(disk *etree.Element) {
	if maps.Equal(t, tuneOf(disk)) {
		return
	}
	remove(disk, "iotune")
	if len(t) > 0 {
		t.write(disk.CreateElement("iotune"), "")
	}
}

func isHardDisk(disk *etree.Element) bool {
	return slices.Contains([]string{"disk", "lun"}, disk.SelectAttrValue("device", "disk"))
}

// whyUnlimitable says why libvirt refuses an <iotune> for a hard disk, or returns "".
func whyUnlimitable(disk *etree.Element) string {
	switch {
	case disk.SelectAttrValue("type", "") == "vhostuser":
		return "the type vhostuser"
	case busOf(disk) == "sd":
		return "the bus sd"
	case disk.SelectElement("throttlefilters") != nil:
		return "<throttlefilters>"
	}
	return ""
}

func isLimitable(disk *etree.Element) bool { return isHardDisk(disk) && whyUnlimitable(disk) == "" }

func limitableDisks(root *etree.Element) []*etree.Element {
	return slices.DeleteFunc(root.FindElements("devices/disk"), func(disk *etree.Element) bool { return !isLimitable(disk) })
}

// LimitableDisks returns the targets of the disks in a <domain> document that a disk limit covers.
func LimitableDisks(document []byte) (targets []string, _ error) {
	doc, err := read(document)
	if err != nil {
		return nil, err
	}
	for _, disk := range limitableDisks(doc.Root()) {
		targets = append(targets, targetOf(disk))
	}
	return targets, nil
}

// ownTunes returns what the administrator has set for the disks, by target. During a block job, a disk takes a part of the budget
// out of its group, so it also has the values of the other members. A group of one disk is left unnamed, because QEMU invents those.
func ownTunes(root *etree.Element) map[string]ioTune {
	tunes := map[string]ioTune{}
	budgets := map[string]ioTune{}
	members := map[string]int{}
	for _, disk := range limitableDisks(root) {
		tune, isPaced := tuneOf(disk).own()
		tunes[targetOf(disk)] = tune
		members[tune[groupName]]++
		if isPaced && tune[groupName] != "" {
			budgets[tune[groupName]] = tune
		}
	}
	for target, tune := range tunes {
		group := tune[groupName]
		if members[group] == 1 && !tune.isGuestLimit() {
			delete(tune, groupName)
		} else if budget, isShared := budgets[group]; isShared {
			tunes[target] = budget
		}
	}
	return tunes
}

// guestTune returns the limit of a guest as a whole, which is empty if it has none.
func guestTune(root *etree.Element) ioTune {
	tunes := ownTunes(root)
	if len(tunes) == 0 {
		return tuneIn(at(root, diskLimitPath))
	}
	for _, target := range slices.Sorted(maps.Keys(tunes)) {
		if tunes[target].isGuestLimit() {
			return tunes[target]
		}
	}
	return ioTune{}
}

// DiskLimitXML returns the argument of virDomainSetMetadata, which adds the namespace.
func DiskLimitXML(limit api.DiskLimit) string {
	e := etree.NewElement("limit")
	tuneFor(limit).write(e, "")
	text, _ := etree.NewDocumentWithRoot(e).WriteToString() //nolint:errcheck // a buffer never fails
	return text
}

func rememberTune(root *etree.Element, tune ioTune) {
	if maps.Equal(tune, tuneIn(at(root, diskLimitPath))) {
		return
	}
	remove(root, diskLimitPath)
	if len(tune) > 0 {
		e := child(root, "metadata").CreateElement(DiskLimitPrefix + ":limit")
		e.CreateAttr("xmlns:"+DiskLimitPrefix, DiskLimitNamespace)
		tune.write(e, DiskLimitPrefix+":")
	}
	if len(at(root, "metadata").ChildElements()) == 0 {
		remove(root, "metadata")
	}
}

// setDiskLimit replaces the limits of all hard disks, unless limit is nil.
func setDiskLimit(root *etree.Element, limit *api.DiskLimit) error {
	if limit == nil {
		return nil
	}
	tune := tuneFor(*limit)
	for _, disk := range root.FindElements("devices/disk") {
		if why := whyUnlimitable(disk); why != "" && isHardDisk(disk) && len(tune) > 0 {
			return fmt.Errorf("libvirt cannot limit its disk %s, which has %s; change that with 'virsh edit'", targetOf(disk), why)
		}
	}
	for _, disk := range limitableDisks(root) {
		tune.set(disk)
	}
	rememberTune(root, tune)
	return nil
}

// joinDiskLimit puts the disks that have entered a document into its throttle group, unless they have another limit. before is the
// guestTune without them.
func joinDiskLimit(root *etree.Element, added []*etree.Element, before ioTune) {
	budget := before
	var joining []*etree.Element
	for _, disk := range limitableDisks(root) {
		own, _ := tuneOf(disk).own()
		isAdded := slices.Contains(added, disk)
		if isAdded && (len(own) == 0 || own.isGuestLimit()) {
			joining = append(joining, disk)
		}
		if !isAdded && tuneOf(disk).isGuestLimit() { // a block job may have reduced its values
			budget = tuneOf(disk)
		}
	}
	if len(budget) == 0 {
		return
	}
	for _, disk := range joining {
		budget.set(disk)
	}
}

// keepDiskLimit gives a definition the limit of the guest as a whole that another one has. If that has none, the limits that virsh has
// given single disks stay.
func keepDiskLimit(root, present *etree.Element) {
	tune := guestTune(present)
	if len(tune) == 0 && len(guestTune(root)) == 0 {
		return
	}
	presentTunes := ownTunes(present)
	for _, disk := range limitableDisks(root) {
		now, exists := presentTunes[targetOf(disk)]
		if exists && len(tune) > 0 && !now.isGuestLimit() {
			tuneOf(findDevice(present, "disk", targetOf(disk))).set(disk)
		} else if len(tune) > 0 || tuneOf(disk).isGuestLimit() {
			tune.set(disk)
		}
	}
	rememberTune(root, tune)
}

// otherDiskLimits describes the disks that do not have exactly the totals of the guest.
func otherDiskLimits(root *etree.Element) []string {
	return describeOtherDisks(root, root.FindElements("devices/disk"))
}

// LiveOnlyDiskLimits is GuestSettings.OtherLimits for the disks that a running guest has besides those of its definition.
func LiveOnlyDiskLimits(status, definition []byte) ([]string, error) {
	live, err := read(status)
	if err != nil {
		return nil, err
	}
	defined, err := read(definition)
	if err != nil {
		return nil, err
	}

	root := domainOf(live)
	isDefined := func(disk *etree.Element) bool { return findDevice(defined.Root(), "disk", targetOf(disk)) != nil }
	return describeOtherDisks(root, slices.DeleteFunc(root.FindElements("devices/disk"), isDefined)), nil
}

func describeOtherDisks(root *etree.Element, disks []*etree.Element) (all []string) {
	tunes := ownTunes(root)
	usual := guestTune(root).totals().String()
	for _, disk := range disks {
		if !isHardDisk(disk) {
			continue
		}
		text := tunes[targetOf(disk)].String()
		if disk.SelectElement("throttlefilters") != nil {
			text = "throttle groups"
		}
		if text != usual {
			all = append(all, "disk "+targetOf(disk)+": "+orNone(text))
		}
	}
	return all
}

// diskLimitDifferences compares the disks that two documents have in common. It has one line if they all change alike.
func diskLimitDifferences(old, wanted *etree.Element) (all []string) {
	from := ownTunes(old)
	to := ownTunes(wanted)
	var common []string // the change of each such disk, or ""
	for _, target := range slices.Sorted(maps.Keys(to)) {
		was, exists := from[target]
		if !exists {
			continue
		}
		change := changeText(was.String(), to[target].String())
		common = append(common, change)
		if change != "" {
			all = append(all, "limit of disk "+target+": "+change)
		}
	}

	if len(common) == 0 {
		common = []string{changeText(guestTune(old).String(), guestTune(wanted).String())}
	}
	if common = slices.Compact(common); len(common) == 1 && common[0] != "" {
		return []string{"disk limit: " + common[0]}
	}
	return all
}

package guestfiles

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
)

// resolver finds the devices for the sources in a guest's fstab. It accepts only a name that the content of exactly one device
// confirms, or the position of a disk. The inspection of libguestfs guesses instead: it takes any /dev/disk/by-id for its only
// disk, the first of several devices with a label, and the default subvolume for one that is specified by its number.
type resolver struct {
	*Reader
	aliases map[string]string // the appliance's names of open LUKS devices, by the guest's
	arrays  map[string]string // the UUIDs of RAID arrays, by the guest's names
	tags    map[string]map[string]string
}

const mapperDir = "/dev/mapper/"

// tagSources are the ways to name a device by its content, with the corresponding tags of blkid.
var tagSources = []struct{ key, dir, tag string }{
	{"UUID=", "/dev/disk/by-uuid/", "UUID"},
	{"LABEL=", "/dev/disk/by-label/", "LABEL"},
	{"PARTUUID=", "/dev/disk/by-partuuid/", "PART_ENTRY_UUID"},
	{"PARTLABEL=", "/dev/disk/by-partlabel/", "PART_ENTRY_NAME"},
}

var (
	// ownName matches the links whose names come from a device itself, and are thus the same in the appliance.
	ownName = regexp.MustCompile(`^/dev/(mapper/|disk/by-id/(dm-name|dm-uuid|md-uuid)-)[^/]+$`)
	// arrayName matches a RAID array or one of its partitions. The groups are the array and the suffix of the partition.
	arrayName = regexp.MustCompile(`^(/dev/md[0-9]+|/dev/md/[^/]+?)(p[0-9]+)?$`)
	// escape matches those of udev and of a shell.
	escape = regexp.MustCompile(`\\x[0-9a-f]{2}|\\.`)
)

// newResolver reads crypttab(5) and mdadm.conf(5).
func (r *Reader) newResolver(t *tree) (*resolver, error) {
	s := &resolver{Reader: r, aliases: map[string]string{}, arrays: map[string]string{}, tags: map[string]map[string]string{}}
	rows, err := t.readTable("/etc/crypttab")
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		if tag, uuid := tagOf(row[1]); tag == "UUID" {
			s.aliases[mapperDir+row[0]] = mapperDir + mapperName(uuid)
		}
	}
	for _, name := range []string{"/etc/mdadm.conf", "/etc/mdadm/mdadm.conf"} {
		rows, err := t.readTable(name)
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			s.addArray(row)
		}
	}
	return s, nil
}

func (s *resolver) addArray(row []string) {
	if row[0] != "ARRAY" {
		return
	}
	for _, field := range row[2:] {
		if uuid, found := strings.CutPrefix(strings.ToLower(field), "uuid="); found {
			s.arrays[shortArrayName(row[1])] = uuid
		}
	}
}

// shortArrayName makes /dev/md/0 and /dev/md0 the same.
func shortArrayName(name string) string { return strings.Replace(name, "/md/", "/md", 1) }

// mountable returns what the appliance must mount for an entry, or "" if that is absent or uncertain.
func (s *resolver) mountable(e mountEntry) string {
	device := s.device(e.source)
	subvolume, isNamed := e.option("subvol")
	id, isNumbered := e.option("subvolid")
	_, isPartial := e.option("X-mount.subdir")
	switch {
	case device == "", isPartial:
		return ""
	case isNamed:
		return subvolumeOf(device, subvolume)
	case isNumbered:
		return s.byNumber(device, id)
	}
	return device
}

func (s *resolver) byNumber(device, id string) string {
	for _, subvolume := range s.survey.subvolumes[device] {
		if strconv.FormatUint(subvolume.ID, 10) == id {
			return subvolumeOf(device, subvolume.Path)
		}
	}
	return ""
}

func (s *resolver) device(source string) string {
	if tag, value := tagOf(source); tag != "" {
		return s.byTag(tag, value)
	}
	if match := kernelDevice.FindStringSubmatch(source); match != nil {
		return s.byPosition(match)
	}
	if match := arrayName.FindStringSubmatch(source); match != nil {
		return s.byArray(match[1], match[2])
	}
	if (isLogicalVolume(source) && s.typeOf(source) != "") || ownName.MatchString(source) {
		return cmp.Or(s.aliases[source], source)
	}
	return ""
}

// tagOf returns the tag by which a source names its device, if it does.
func tagOf(source string) (tag, value string) {
	for _, way := range tagSources {
		if value, found := strings.CutPrefix(source, way.key); found {
			return way.tag, strings.Trim(value, `"'`)
		}
		if value, found := strings.CutPrefix(source, way.dir); found {
			return way.tag, unescaped(value)
		}
	}
	return "", ""
}

func unescaped(text string) string {
	return escape.ReplaceAllStringFunc(text, func(escaped string) string {
		if value, err := strconv.Unquote(`"` + escaped + `"`); err == nil && escaped[1] == 'x' {
			return value
		}
		return escaped[1:]
	})
}

// byTag returns the only file system with a tag. The devices of one Btrfs count as one.
func (s *resolver) byTag(tag, value string) (found string) {
	for _, device := range s.wholeFilesystems() {
		tags, err := s.tagsOf(device)
		if err != nil {
			return ""
		}
		own := unescaped(unescaped(tags[tag])) // blkid escapes the name of a partition twice
		matches := own == value || (strings.HasSuffix(tag, "UUID") && strings.EqualFold(own, value))
		if !matches || value == "" {
			continue
		}
		isSameBtrfs := tags["UUID_SUB"] != s.tags[found]["UUID_SUB"] && tags["UUID"] == s.tags[found]["UUID"]
		if found != "" && !isSameBtrfs {
			return ""
		}
		found = device
	}
	return found
}

func (s *resolver) tagsOf(device string) (tags map[string]string, err error) {
	if s.tags[device] == nil {
		s.tags[device], err = s.Appliance.Tags(device)
	}
	if err != nil {
		delete(s.tags, device)
	}
	return s.tags[device], err
}

// byArray returns the file system on an array that mdadm.conf identifies. The appliance numbers the arrays in its own way.
func (s *resolver) byArray(name, partition string) string {
	wanted := s.arrays[shortArrayName(name)]
	for _, device := range s.devices(false) {
		match := arrayName.FindStringSubmatch(device)
		if match == nil || match[2] != partition {
			continue
		}
		if uuid, err := s.Appliance.ArrayUUID(match[1]); err == nil && wanted != "" && uuid == wanted {
			return device
		}
	}
	return ""
}

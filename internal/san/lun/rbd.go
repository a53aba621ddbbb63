package lun

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Bits of an image's features, from Ceph's include/rbd/features.h.
const (
	rbdExclusiveLock = 1 << 2
	rbdObjectMap     = 1 << 3
	rbdFastDiff      = 1 << 4
)

const (
	rbdPrefix        = "rbd-" // of a WWID
	rbdTimeoutOption = "osd_request_timeout"
)

// RBDLockRisk says why the feature exclusive-lock does not suit a shared volume group.
const RBDLockRisk = "the hosts must pass its lock around to write, and Ceph blocklists one that answers late"

// RBDImage is a Ceph image that the kernel has mapped. The kernel reads its features and options only when it maps it.
type RBDImage struct {
	Spec string // POOL/IMAGE or POOL/NAMESPACE/IMAGE
	// Timeout is the time in seconds after which a request fails; 0, the kernel's default, means never.
	Timeout int
	// Err is set if the features or options cannot be read.
	Err error

	features uint64
	user     string   // the Ceph user that has mapped it
	options  []string // the other map options, without secrets
}

// rbdAttribute reads an attribute of a disk such as "rbd0". See the kernel's Documentation/ABI/testing/sysfs-bus-rbd.
func rbdAttribute(sysfs fs.FS, kernel, name string) (string, error) {
	text, err := fs.ReadFile(sysfs, path.Join("bus/rbd/devices", strings.TrimPrefix(kernel, "rbd"), name))
	return strings.TrimSpace(string(text)), err
}

// rbdWWID returns rbd-FSID-POOLID-IMAGEID, which no renaming changes. It returns "" for any other device, a snapshot, and an
// image of format 1, which has no ID.
func (h Host) rbdWWID(d blockDevice) string {
	sysfs := h.sysfsRoot()
	kernel := path.Base(d.Kernel)
	if !rbdName.MatchString(kernel) {
		return ""
	}
	if snapshot, err := rbdAttribute(sysfs, kernel, "current_snap"); err != nil || snapshot != "-" {
		return ""
	}
	var parts []string
	for _, name := range []string{"cluster_fsid", "pool_id", "image_id"} {
		part, err := rbdAttribute(sysfs, kernel, name)
		if err != nil || part == "" {
			return ""
		}
		parts = append(parts, part)
	}
	return rbdPrefix + strings.Join(parts, "-")
}

func readRBDImage(sysfs fs.FS, kernel string) RBDImage {
	values := map[string]string{}
	for _, name := range []string{"pool", "pool_ns", "name", "features", "config_info"} {
		value, err := rbdAttribute(sysfs, kernel, name)
		if err != nil {
			return RBDImage{Err: fmt.Errorf("cannot read the settings of the RBD device /dev/%s: %w", kernel, err)}
		}
		values[name] = value
	}

	// config_info is "MONITORS OPTIONS POOL IMAGE SNAPSHOT". It can contain a secret, so no error may quote it.
	mapping := strings.Fields(values["config_info"])
	features, err := strconv.ParseUint(values["features"], 0, 64)
	if err != nil || len(mapping) < 2 {
		return RBDImage{Err: fmt.Errorf("the settings of the RBD device /dev/%s have an unknown format", kernel)}
	}

	image := RBDImage{Spec: path.Join(values["pool"], values["pool_ns"], values["name"]), features: features}
	for option := range strings.SplitSeq(mapping[1], ",") {
		switch name, value, _ := strings.Cut(option, "="); name {
		case rbdTimeoutOption:
			image.Timeout, _ = strconv.Atoi(value) //nolint:errcheck // the kernel has accepted it
		case "name":
			image.user = value
		case "key", "secret", "_pool_ns": // the rbd command derives them
		default:
			image.options = append(image.options, option)
		}
	}
	return image
}

// HasExclusiveLock reports whether only one host at a time can write to it.
func (i RBDImage) HasExclusiveLock() bool { return i.features&rbdExclusiveLock != 0 }

// LockCommand returns the command that disables exclusive-lock. Ceph requires it to name the enabled features that depend
// on the lock, and no disabled one.
func (i RBDImage) LockCommand() string {
	args := []string{"feature", "disable", i.Spec}
	if i.features&rbdFastDiff != 0 {
		args = append(args, "fast-diff")
	}
	if i.features&rbdObjectMap != 0 {
		args = append(args, "object-map")
	}
	return i.command(append(args, "exclusive-lock")...)
}

// TimeoutCommand returns the command that stores a timeout in the image, for the future mappings of all hosts. The setting
// replaces the site's default options, so it repeats those in use.
func (i RBDImage) TimeoutCommand(seconds int) string {
	options := append(slices.Clone(i.options), fmt.Sprintf("%s=%d", rbdTimeoutOption, seconds))
	return i.command("config", "image", "set", i.Spec, "rbd_default_map_options", strings.Join(options, ","))
}

// shellSpecial matches a character that a shell could interpret.
var shellSpecial = regexp.MustCompile(`[^\pL\pN_/.,:=@+-]`)

// command escapes with backslashes, because messages put commands in quotes.
func (i RBDImage) command(args ...string) string {
	words := []string{"rbd"}
	if cmp.Or(i.user, "admin") != "admin" {
		args = append([]string{"--id", i.user}, args...)
	}
	for _, arg := range args {
		words = append(words, shellSpecial.ReplaceAllString(arg, `\$0`))
	}
	return strings.Join(words, " ")
}

// unsuitable reports both faults at once, because each requires all hosts to map the image again. patience is in seconds.
func (i RBDImage) unsuitable(patience int) error {
	if i.Err != nil {
		return i.Err
	}
	var faults, commands []string
	if i.HasExclusiveLock() {
		faults = append(faults, "has the feature exclusive-lock, so "+RBDLockRisk)
		commands = append(commands, i.LockCommand())
	}
	if i.Timeout == 0 {
		faults = append(faults, "has no request timeout, so an outage of Ceph lets the watchdogs reset the hosts")
		commands = append(commands, i.TimeoutCommand(patience))
	}
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("the RBD image %s %s; unmap it on every host, run '%s', and map it again",
		i.Spec, strings.Join(faults, "; it also "), strings.Join(commands, " && "))
}

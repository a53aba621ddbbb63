package guestfiles

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// findObstacles describes the devices that contain file systems which the appliance cannot reach, other than locked ones.
func (r *Reader) findObstacles() (obstacles []string, _ error) {
	devices, err := r.Appliance.Devices()
	if err != nil {
		return nil, err
	}
	for _, device := range devices {
		content, err := r.Appliance.Type(device)
		switch {
		case err != nil && isLogicalVolume(device):
			obstacles = append(obstacles, device+" lacks a physical volume, which is on an absent, locked or damaged disk")
		case err != nil:
			obstacles = append(obstacles, device+" cannot be read: "+api.OneLine(err.Error()))
		case content == "BitLocker":
			obstacles = append(obstacles, device+" is encrypted with BitLocker, which virtlvm cannot open")
		case content == "zfs_member":
			obstacles = append(obstacles, device+" belongs to a ZFS pool, which virtlvm cannot read")
		case content == "linux_raid_member" && !r.isAssembled(device, devices):
			obstacles = append(obstacles, device+" belongs to a RAID array that lacks too many of its members")
		}
	}
	return obstacles, nil
}

func isLogicalVolume(device string) bool { return strings.Count(device, "/") == 3 } // /dev/VG/LV

// isAssembled reports whether the array of a member is among some devices, and can be read.
func (r *Reader) isAssembled(member string, devices []string) bool {
	digits := strings.NewReplacer("-", "", ":", "").Replace // blkid and mdadm group them differently
	wanted, err := r.Appliance.UUID(member)
	return err == nil && slices.ContainsFunc(devices, func(device string) bool {
		if !arrayName.MatchString(device) {
			return false
		}
		uuid, err := r.Appliance.ArrayUUID(device)
		return err == nil && digits(uuid) == digits(wanted)
	})
}

// filesystemTypes returns the types of the file systems by their devices. libguestfs lists none beside a logical volume that lacks a
// physical volume. Each device is then asked for its type, which leaves out only the subvolumes of Btrfs; findSystems reads those itself.
func (r *Reader) filesystemTypes() (map[string]string, error) {
	types, failure := r.Appliance.Filesystems()
	if failure == nil {
		return types, nil
	}
	devices, err := r.Appliance.Devices()
	if err != nil {
		return nil, fmt.Errorf("cannot list the file systems: %w", failure)
	}

	types = map[string]string{}
	hasIncompleteVolume := false
	for _, device := range devices {
		content, err := r.Appliance.Type(device)
		switch {
		case err != nil: // findObstacles names it
			hasIncompleteVolume = hasIncompleteVolume || isLogicalVolume(device)
		case content != "" && content != "BitLocker" && !strings.HasSuffix(content, "_member"):
			types[device] = content
		}
	}
	if !hasIncompleteVolume {
		return nil, r.explainListing(devices, failure)
	}
	return types, nil
}

// explainListing describes why libguestfs cannot list the file systems. It gives up at a Btrfs that it cannot mount.
func (r *Reader) explainListing(devices []string, failure error) error {
	for _, device := range devices {
		if content, err := r.Appliance.Type(device); err != nil || content != typeBtrfs {
			continue
		}
		if r.Appliance.Mount(device, "/") != nil {
			return api.Errorf(api.KindUnsupported, "cannot mount the Btrfs on %s, which lacks one of its devices or is damaged; "+
				"select another backup, or read another disk with --disk", device)
		}
	}
	return fmt.Errorf("cannot list the file systems: %w", failure)
}

func cannotMount(device, kind string, err error) string {
	reason, _, _ := strings.Cut(err.Error(), "\n")
	return fmt.Sprintf("the host's kernel cannot mount the %s on %s (%s)", cmp.Or(kind, "file system"), device, api.OneLine(reason))
}

// causes lists what keeps the appliance from the guest's files.
func (r *Reader) causes() []string {
	causes := slices.Clone(r.obstacles)
	if r.survey != nil {
		causes = append(causes, r.survey.problems...)
	}
	for i, d := range r.Drives {
		switch {
		case d.SectorSize == 0:
			causes = append(causes, "the sector size of "+driveName(i)+" is unknown, because the backup's definition is damaged")
		case !d.HasKnownSectors():
			causes = append(causes, fmt.Sprintf("%s has sectors of %d bytes, which libguestfs does not support", driveName(i), d.SectorSize))
		}
	}
	return causes
}

// remedy says why files are out of reach, and how to reach the file systems.
func (r *Reader) remedy() string {
	var ways []string
	if locked := r.devices(true); len(locked) > 0 {
		ways = append(ways, "specify the LUKS passphrase of "+listOf(locked)+" with --key-file")
	}
	if readable := r.wholeFilesystems(); len(readable) > 0 {
		if len(readable) < len(r.devices(false)) {
			readable = append(readable, "the subvolumes in --list-filesystems")
		}
		ways = append(ways, "select one of "+listOf(readable)+" with --filesystem")
	}

	causes := r.causes()
	if len(ways)+len(causes) == 0 {
		causes = []string{"it has no known file system"}
	}
	if len(causes) > 0 {
		ways = append(ways, "restore the disk with 'virtlvm backup restore --disk', and attach it to a guest")
	}
	return strings.Join(append(causes[:min(len(causes), maxListed)], strings.Join(ways, ", or ")), "; ")
}

// maxListed keeps a message readable.
const maxListed = 12

func listOf(names []string) string {
	if len(names) <= maxListed {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListed], ", "), len(names)-maxListed)
}

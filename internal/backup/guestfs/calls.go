package guestfs

// Drive is an NBD export on a Unix socket.
type Drive struct {
	Socket string `json:"socket"`
	Export string `json:"export"`
	// Position is that of the disk in its guest.
	Position Position `json:"position"`
	// SectorSize is the logical one that the guest sees, in bytes, or 0 if that is unknown.
	SectorSize int `json:"sector_size"`
}

// The sector sizes that libguestfs supports, in bytes.
const (
	SmallSector = 512
	LargeSector = 4096
)

// HasKnownSectors reports whether the appliance sees the sectors that the guest does.
func (d Drive) HasKnownSectors() bool {
	return d.SectorSize == SmallSector || d.SectorSize == LargeSector
}

// Subvolume is one of Btrfs.
type Subvolume struct {
	ID   uint64
	Path string
}

// TopLevel is the ID of the subvolume that contains all others.
const TopLevel = 5

// Position determines the name that Linux gives to a disk. For /dev/vdb, Virtio is set and Index is 1.
type Position struct {
	Virtio bool `json:"virtio"`
	Index  int  `json:"index"`
}

// Stat is a result of lstat(2).
type Stat struct {
	Device, Inode, Links int64
	Mode, UID, GID, Size int64
	Represents           uint64 // the number of a device file
	Seconds, Nanoseconds int64  // of the last modification
}

// Launch boots the appliance. memory is in MiB.
func (a *Appliance) Launch(drives []Drive, memory int) error {
	for _, d := range drives {
		if err := a.addDrive(d); err != nil {
			return err
		}
	}
	if err := a.doWithNumber("set_memsize", memory); err != nil {
		return err
	}
	return a.do("launch")
}

// Devices lists the disks, partitions, RAID arrays and logical volumes.
func (a *Appliance) Devices() ([]string, error) {
	var all []string
	for _, function := range []string{"list_devices", "list_partitions", "list_md_devices", "lvs"} {
		devices, err := a.list(function)
		if err != nil {
			return nil, err
		}
		all = append(all, devices...)
	}
	return all, nil
}

// Type returns blkid's name for the content of a device.
func (a *Appliance) Type(device string) (string, error) { return a.text("vfs_type", device) }

// UUID returns that of a file system or LUKS device.
func (a *Appliance) UUID(device string) (string, error) { return a.text("vfs_uuid", device) }

// Label returns that of a file system.
func (a *Appliance) Label(device string) (string, error) { return a.text("vfs_label", device) }

// Unlock opens a LUKS device as /dev/mapper/NAME.
func (a *Appliance) Unlock(device, key, name string) error {
	return a.do(newestFunction, device, key, name)
}

// ScanLVM activates the logical volumes that have become visible.
func (a *Appliance) ScanLVM() error { return a.doWithNumber("lvm_scan", 1) }

// ActivateLVM activates the complete logical volumes, also in a volume group that lacks a physical volume. It then fails.
func (a *Appliance) ActivateLVM() error { return a.doWithNumber("vg_activate_all", 1) }

// Filesystems returns the types of the file systems by their devices. It includes the types "swap" and "unknown".
func (a *Appliance) Filesystems() (map[string]string, error) { return a.table("list_filesystems") }

// Tags returns what blkid knows of a device, such as its UUID, LABEL, PART_ENTRY_UUID and PART_ENTRY_NAME. The values have
// the escapes of a shell.
func (a *Appliance) Tags(device string) (map[string]string, error) { return a.table("blkid", device) }

// ArrayUUID returns that of a RAID array.
func (a *Appliance) ArrayUUID(device string) (string, error) {
	details, err := a.table("md_detail", device)
	return details["uuid"], err
}

// Mount mounts a file system read-only.
func (a *Appliance) Mount(device, dir string) error { return a.do("mount_ro", device, dir) }

// UnmountAll undoes all calls of Mount.
func (a *Appliance) UnmountAll() error { return a.do("umount_all") }

// Resolve follows all links in a path, within the mounted file systems.
func (a *Appliance) Resolve(path string) (string, error) { return a.text("realpath", path) }

// Target returns that of a symbolic link.
func (a *Appliance) Target(path string) (string, error) { return a.text("readlink", path) }

// Names lists a directory, without "." and "..".
func (a *Appliance) Names(dir string) ([]string, error) { return a.list("ls", dir) }

// Package profile lets each host know what it needs of the others when they do not answer. Each host publishes its Profile, and the
// others keep it in a Store.
//
// A profile is a past fact. It may keep data or refuse a command, but only the locks allow a start or a deletion. It has nothing of
// a secret's value. It omits what changes with each start, such as the assigned memory, and the registered guests, which are on the
// shared storage: every change makes each other host write a file.
package profile

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/libvirt/platform"
)

// MaxSize is the size limit of an encoded profile, in bytes. It has room for some ten thousand unregistered guests.
const MaxSize = 8 << 20

// Profile is what a host publishes about itself. A later release may add fields without a new version.
type Profile struct {
	Version  int           `json:"version"`
	Watchdog Watchdog      `json:"watchdog,omitzero"`
	QEMU     platform.QEMU `json:"qemu,omitempty"` // 0 if unknown
	Inventory
	// Guests are its unregistered guests. 'virsh define' leaves no trace on the storage, so nothing else shows their volumes.
	Guests []volume.ReportedGuest `json:"guests,omitempty"`
	// Saved are the UUIDs of the guests, registered or not, that have a managed-save image there.
	Saved []string `json:"saved,omitempty"`
	// BackupDirs are the directories of its manual backups.
	BackupDirs []string `json:"backup_dirs,omitempty"`
	// Unread names the parts that the host could not read completely. What such a part omits is unknown.
	Unread []Part `json:"unread,omitempty"`
}

// Part names some fields of a Profile.
type Part string

// Parts of a profile. PartGuests includes Saved.
const (
	PartGuests     Part = "guests"
	PartSecrets    Part = "secrets"
	PartFilters    Part = "filters"
	PartNetworks   Part = "networks"
	PartBackupDirs Part = "backup_dirs"
)

// Has reports whether a part is complete.
func (p Profile) Has(part Part) bool { return p.Version != 0 && !slices.Contains(p.Unread, part) }

// Watchdog is the watchdog timeout of a host.
type Watchdog struct {
	Seconds int `json:"seconds"` // 0 if sanlock does not run
	// Generations are those of its host leases, by VG. A new timeout needs a restart of sanlock, which begins new ones.
	Generations map[string]int64 `json:"generations"`
}

// decode fails if a profile is too large, damaged or of a newer format.
func decode(data []byte) (Profile, error) {
	if len(data) > MaxSize {
		return Profile{}, fmt.Errorf("it has %d bytes, and the limit is %d", len(data), MaxSize)
	}
	var p Profile
	if err := jsondoc.Decode(data, model.DocProfile.Version, &p); err != nil {
		return Profile{}, err
	}
	return p, nil
}

// encode returns the JSON of a value of this package, and its digest.
func encode(value any) (data []byte, digest string) {
	data, _ = json.Marshal(value) // these types always encode
	return data, digestOf(data)
}

func digestOf(data []byte) string {
	if len(data) == 0 {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(data))
}

// reportOf returns a defined guest with the volumes that its definition names.
func reportOf(c lookup.Copy) volume.ReportedGuest {
	guest := volume.ReportedGuest{Name: c.Name, UUID: c.UUID}
	for _, disk := range c.Disks {
		guest.Volumes = append(guest.Volumes, slices.DeleteFunc(slices.Clone(disk.Layers), filepath.IsAbs)...)
		if disk.Writable {
			guest.Disks = append(guest.Disks, volume.ReportedDisk{Target: disk.Target, Top: disk.Top(), Format: disk.Format})
		}
	}
	return guest
}

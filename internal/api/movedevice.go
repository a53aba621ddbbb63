package api

import (
	"slices"
	"strings"
)

// DeviceIdentity identifies a block device across hosts, which may give it different names.
type DeviceIdentity struct {
	// ID is a WWID, a device-mapper UUID or the like. For a device without any, it is a LocalDeviceID.
	ID string `json:"id"`
	// Below has the IDs of the devices that store its data, such as the disk of a partition.
	Below []string `json:"below,omitempty"`
	Size  int64    `json:"size"`           // bytes
	Path  string   `json:"path,omitempty"` // as a guest's definition has it
}

const localDevicePrefix = "local:"

// LocalDeviceID returns the ID of a device that only its host can recognize, by the kernel's name for it.
func LocalDeviceID(host, kernelName string) string {
	return localDevicePrefix + host + ":" + kernelName
}

// Same reports whether two identities may describe one device. If neither has an ID that other hosts know, an equal path
// and size must count as that.
func (d DeviceIdentity) Same(other DeviceIdentity) bool {
	if d.ID == other.ID {
		return true
	}
	bothLocal := strings.HasPrefix(d.ID, localDevicePrefix) && strings.HasPrefix(other.ID, localDevicePrefix)
	return bothLocal && d.Path == other.Path && d.Size == other.Size
}

// Overlaps reports whether two devices may be the same, or one stores data of the other.
func (d DeviceIdentity) Overlaps(other DeviceIdentity) bool {
	return d.Same(other) || slices.Contains(d.Below, other.ID) || slices.Contains(other.Below, d.ID)
}

// DeviceQuery asks a host what it does with the block device from which a disk moves.
type DeviceQuery struct {
	Device DeviceIdentity `json:"device"`
	Guest  string         `json:"guest"` // UUID
	// Tagged is the destination, "vg/lv", once its tags keep the guest from starting. The host first reads them.
	Tagged string `json:"tagged,omitempty"`
}

// DeviceAnswer is the answer to a DeviceQuery.
type DeviceAnswer struct {
	Uses []VolumeUse `json:"uses,omitempty"`
	// Claim completes the sentence "DEVICE ...", if the host itself uses the device.
	Claim string `json:"claim,omitempty"`
	// Activity changes when the host writes to the device, or starts the guest. It is empty if it has done neither.
	Activity string `json:"activity,omitempty"`
	// Active is set if the guest is starting or running. It is determined only for a query with Tagged.
	Active bool `json:"active,omitempty"`
}

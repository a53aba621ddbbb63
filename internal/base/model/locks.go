package model

import "strings"

// LockHint records the last observed holder of a volume. It selects the host to query first, and never proves who
// holds the lock.
type LockHint struct {
	Volume VolumeID
	Name   string   // "vg/lv" then
	Host   string   // name of the holder; "" where nobody held it or several shared it
	Mode   LockMode // off: nobody
	Since  int64    // unix milliseconds when it was first observed
	// Was is the previous hint that proved wrong, and WrongAt the time (unix milliseconds), or 0.
	Was     string
	WrongAt int64
}

// ParseDMUUID turns the device-mapper uuid of a volume's own device back into its id;
// false for other devices, such as the hidden layers of a volume.
func ParseDMUUID(s string) (VolumeID, bool) {
	const prefix, length = "LVM-", 32
	if len(s) != len(prefix)+2*length || s[:len(prefix)] != prefix {
		return VolumeID{}, false
	}
	s = s[len(prefix):]
	return VolumeID{VG: DashedUUID(s[:length]), LV: DashedUUID(s[length:])}, true
}

// DashedUUID is LVM's printed form of the 32 characters of a UUID, 6-4-4-4-4-4-6.
func DashedUUID(id string) string {
	return strings.Join([]string{id[:6], id[6:10], id[10:14], id[14:18], id[18:22], id[22:26], id[26:]}, "-")
}

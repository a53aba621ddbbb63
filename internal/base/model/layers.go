package model

// ClusterRecord takes the place of a guest's UUID in the record of the cluster's own settings. libvirt gives it to no guest.
const ClusterRecord = "00000000-0000-0000-0000-000000000000"

// FrozenTags returns the tags of a frozen layer, which are added and deleted together. TagShared is for older
// releases: it is the only tag with which they accept a volume as a backing image and refuse it as a writable disk.
func FrozenTags() []string { return []string{TagFrozen, TagShared} }

// Frozen reports whether a snapshot has put another layer above the volume.
func (v Volume) Frozen() bool { return v.HasTag(TagFrozen) }

// Retired reports whether the volume is tagged so that no guest can write it, because newer data is elsewhere.
func (v Volume) Retired() bool { return v.Frozen() || v.HasTag(TagSuperseded) }

// Template reports whether the volume is a template or cluster disk.
func (v Volume) Template() bool {
	_, record := v.HasTagOf(TagRecord)
	return v.HasTag(TagShared) && !v.Frozen() && !record
}

// OwningGuest returns the UUID of the guest whose record or snapshot layer the volume is.
func (v Volume) OwningGuest() (uuid string, owned bool) {
	if uuid, owned = v.HasTagOf(TagRecord); owned {
		return uuid, true
	}
	return v.HasTagOf(TagLayer)
}

// AwaitsHost reports whether a record tells a host about a deletion or a rename. It must remain until that host has read it.
func (v Volume) AwaitsHost() bool {
	_, deleted := v.HasTagOf(TagDeleted)
	_, renamed := v.HasTagOf(TagRenamed)
	return deleted || renamed
}

// RecordLV returns the LV name of a guest's record.
func RecordLV(uuid string) string { return "virtlvm-record-" + uuid }

// IsRecord reports whether a hold is a guest's hold on its own record.
func (h Hold) IsRecord() bool { return h.Name == h.VG()+"/"+RecordLV(h.Owner) }

// Position is where a held volume was last seen in the disks of a guest.
type Position struct {
	Guest  string // UUID
	Disk   string // target name
	Source string // see Need
	Top    bool   // the guest writes to it
}

// Position returns the position of a need of a guest.
func (n Need) Position(guest string) Position {
	if n.Source == "" || !IsGuest(guest) {
		return Position{}
	}
	return Position{guest, n.Disk, n.Source, n.Role == RoleWritable}
}

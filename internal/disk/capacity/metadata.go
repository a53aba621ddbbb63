package capacity

import (
	"fmt"

	"virtlvm/internal/api"
)

// MetadataRemedy is the advice for a VG that is low on metadata space.
const MetadataRemedy = "delete volumes or snapshots, or see 'Enlarge the metadata area' in /usr/share/doc/virtlvm/how-to/change-storage.md"

// Metadata is the space for the LVM metadata of a VG. The zero value means that it is unknown.
type Metadata struct{ Limit, Free int64 }

// MetadataOf describes a metadata area, which must hold two copies.
func MetadataOf(area, free int64) Metadata { return Metadata{area / 2, free} }

// Used returns the size of the metadata.
func (m Metadata) Used() int64 { return m.Limit - m.Free }

// Low reports whether it is time to plan for a larger area.
func (m Metadata) Low() bool { return m.Free < m.Limit/10*3 }

// Reserved reports whether the remaining space is kept for the growth, evacuation and deletion of volumes.
func (m Metadata) Reserved() bool { return m.Free < m.Limit/10 }

// Warning describes a VG that is low on metadata space, and is otherwise empty.
func (m Metadata) Warning(vg string) string {
	if !m.Low() {
		return ""
	}
	effect := "no volume can grow once it is full"
	if m.Reserved() {
		effect = "the rest is reserved for growth and deletion, so new volumes and snapshots are refused"
	}
	return fmt.Sprintf("the LVM metadata area of volume group %s is %d%% full (%s free); %s", vg, m.Used()*100/m.Limit, api.FormatSize(m.Free), effect)
}

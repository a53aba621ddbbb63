package capacity

import (
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
)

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

// Problem reports a VG that is low on metadata space, and is otherwise nil.
func (m Metadata) Problem(vg string) *alarm.Problem {
	if !m.Low() {
		return nil
	}
	t, effect := alarm.MetadataLow, "no volume can grow once it is full"
	if m.Reserved() {
		t, effect = alarm.MetadataFull, "the rest is reserved for growth and deletion, so new volumes and snapshots are refused"
	}
	detail := fmt.Sprintf("it is %d%% full (%s free); %s", m.Used()*100/m.Limit, api.FormatSize(m.Free), effect)
	return t.Raise(alarm.About{VG: vg, Detail: detail})
}

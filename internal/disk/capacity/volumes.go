package capacity

import (
	"fmt"

	"virtlvm/internal/base/alarm"
)

// MaxVolumes is the most volumes that a VG should have. LVM rewrites all metadata for each change, under the lock that thin volumes need
// to grow. That takes about 0.2 s of processor time with 2,000 volumes, and 4 s with 10,000.
const MaxVolumes = 2000

// ManyVolumes reports a VG that has more than MaxVolumes, and is otherwise nil.
func ManyVolumes(vg string, volumes int) *alarm.Problem {
	if volumes <= MaxVolumes {
		return nil
	}
	detail := fmt.Sprintf("it has %d, and beyond %d each change is slow and delays the growth of thin volumes", volumes, MaxVolumes)
	return alarm.ManyVolumes.Raise(alarm.About{VG: vg, Detail: detail})
}

package lunwatch

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lvm"
)

// Degraded returns the LUNs that this host cannot use, or only in part.
func (w *Watch) Degraded() []LUN {
	return slices.DeleteFunc(slices.Clone(w.LUNs()), func(l LUN) bool { return !l.Unusable() && !l.IsShort() })
}

// checkSizes fails if a volume has extents beyond the end of a LUN on this host. Its other volumes work.
func (w *Watch) checkSizes(v model.Volume) error {
	for _, l := range w.LUNs() {
		if l.VG == v.VG && l.IsShort() && l.endOf(v) > l.DeviceSize {
			return fmt.Errorf("%s, which has %s; %s", l, v.Name(), lvm.RescanRemedy(l.VG))
		}
	}
	return nil
}

// endOf returns the end of a volume's last extent on the LUN in bytes, or 0.
func (l LUN) endOf(v model.Volume) (end int64) {
	for _, segment := range v.Segments {
		areas := strings.Split(segment.Devices, ",") // such as /dev/sdb(17), with the first extent
		for _, area := range areas {
			number, isHere := strings.CutPrefix(area, l.Device+"(")
			first, err := strconv.ParseInt(strings.TrimSuffix(number, ")"), 10, 64)
			if isHere && err == nil {
				end = max(end, l.Start+first*l.ExtentSize+segment.Size/int64(len(areas)))
			}
		}
	}
	return end
}

func (l LUN) shortProblem() *alarm.Problem {
	return alarm.LUNShort.Raise(alarm.About{Name: l.Name(), VG: l.VG, Detail: l.Shortfall(), Remedy: lvm.RescanRemedy(l.VG)})
}

package check

import (
	"fmt"
	"strconv"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/disk/capacity"
)

func checkCapacity(f *Facts) Result {
	var found findings
	var fine []string
	for _, c := range f.managed() {
		switch g := c.Space; {
		case c.Err != nil, f.VGs.Err != nil:
		case g.Problem() == nil:
			fine = append(fine, fmt.Sprintf("%s: %s free, overcommit %.2f", c.VG.Name, api.FormatSize(g.Free), g.Overcommit()))
		case g.Free == 0:
			found.fail(capacity.Remedy(g.Name).Message, "%s (overcommit %.2f)", g.Problem().Condition(), g.Overcommit())
		default:
			found.warn(capacity.Remedy(g.Name).Message, "%s (overcommit %.2f)", g.Problem().Condition(), g.Overcommit())
		}
	}
	if len(fine)+len(found.details) == 0 {
		return skip("no managed volume group can be read")
	}
	return found.result("%s", join(fine, "; "))
}

func checkMetadata(f *Facts) Result {
	var found findings
	var fine []string
	//nolint:errcheck // other checks report a failure of lvmconfig
	bufferKiB, _ := strconv.ParseInt(f.LVMConfig.Value["io_memory_size"], 10, 64)
	for _, c := range f.managed() {
		switch m := capacity.MetadataOf(c.VG.MetadataArea, c.VG.MetadataFree); {
		case m.Limit == 0, f.VGs.Err != nil:
		case m.Reserved():
			found.fail(alarm.MetadataRemedy, "%s", m.Problem(c.VG.Name).Condition())
		case m.Low():
			found.warn(alarm.MetadataRemedy, "%s", m.Problem(c.VG.Name).Condition())
		case bufferKiB > 0 && m.Used() > bufferKiB<<10/2:
			found.warn("double global/io_memory_size in lvm.conf on every host", "the metadata of %s takes %s, and LVM can process only %s",
				c.VG.Name, api.FormatSize(m.Used()), api.FormatSize(bufferKiB<<10))
		default:
			fine = append(fine, fmt.Sprintf("%s: %s of %s used", c.VG.Name, api.FormatSize(m.Used()), api.FormatSize(m.Limit)))
		}
	}
	if len(fine)+len(found.details) == 0 {
		return skip("no managed volume group can be read")
	}
	return found.result("%s", join(fine, "; "))
}

func checkVolumeCount(f *Facts) Result {
	var found findings
	var fine []string
	for _, c := range f.managed() {
		switch problem := capacity.ManyVolumes(c.VG.Name, c.Count); {
		case c.Err != nil, f.VGs.Err != nil:
		case problem != nil:
			found.warn(alarm.VolumesRemedy, "%s", problem.Condition())
		default:
			fine = append(fine, fmt.Sprintf("%s: %d of %d", c.VG.Name, c.Count, capacity.MaxVolumes))
		}
	}
	if len(fine)+len(found.details) == 0 {
		return skip("no managed volume group can be read")
	}
	return found.result("%s", join(fine, "; "))
}

package check

import (
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/disk/capacity"
)

func checkCapacity(f *Facts) Result {
	var found findings
	var fine []string
	for _, c := range f.managed() {
		switch g := c.Space; {
		case c.Err != nil, f.VGs.Err != nil:
		case g.Warning() == "":
			fine = append(fine, fmt.Sprintf("%s: %s free, overcommit %.2f", c.VG.Name, api.FormatSize(g.Free), g.Overcommit()))
		case g.Free == 0:
			found.fail(capacity.Remedy, "%s (overcommit %.2f)", g.Warning(), g.Overcommit())
		default:
			found.warn(capacity.Remedy, "%s (overcommit %.2f)", g.Warning(), g.Overcommit())
		}
	}
	if len(fine)+len(found.details) == 0 {
		return skip("no managed volume group can be read")
	}
	return found.result("%s", join(fine, "; "))
}

package check

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Minimum and tested versions.
var (
	lvmOldest    = []int{2, 3, 12} // vgchange --setautoactivation
	lvmTried     = []int{2, 3, 16}
	lvmNewest    = []int{2, 3, 40} // the newest whose messages are known
	sanlockLeast = []int{3, 8}
)

// limit is a limitation of the versions in the range [from, before).
type limit struct {
	from, before []int
	what         string
}

func lvmLimits() []limit {
	return []limit{
		{nil, []int{2, 3, 31}, "lvchange does not refuse to share snapshot origins"},
		{[]int{2, 3, 31}, []int{2, 3, 32}, "lvchange does not refuse to share writecache volumes"},
		{nil, []int{2, 3, 33}, "LVM errors omit the lock holder"},
	}
}

// parseVersion parses a version such as "2.03.31". It returns nil for invalid input.
func parseVersion(s string) []int {
	var v []int
	for part := range strings.SplitSeq(s, ".") {
		n, err := strconv.Atoi(part)
		if err != nil {
			return nil
		}
		v = append(v, n)
	}
	return v
}

func checkLVMVersion(f *Facts) Result {
	v := parseVersion(f.LVMVersion.Value)
	switch {
	case f.LVMVersion.Err != nil && slices.Contains(f.Missing, "lvs"):
		return skip("LVM is not installed")
	case f.LVMVersion.Err != nil:
		return unknown(f.LVMVersion.Err)
	case v == nil:
		return unknown(fmt.Errorf("invalid version %q", f.LVMVersion.Value))
	}
	var found findings
	switch {
	case slices.Compare(v, lvmOldest) < 0:
		found.fail("upgrade lvm2 and lvm2-lockd to 2.03.16 or later", "%s has no autoactivation property and no lvmlockctl_kill_command", f.LVMVersion.Value)
	case slices.Compare(v, lvmTried) < 0:
		found.warn("upgrade lvm2 and lvm2-lockd to 2.03.16 or later", "%s is older than 2.03.16, the oldest tested version", f.LVMVersion.Value)
	case slices.Compare(v, lvmNewest) > 0:
		found.warn("check for a newer release of virtlvm", "%s is newer than 2.03.40; virtlvm may not recognize its messages", f.LVMVersion.Value)
	}
	detail := f.LVMVersion.Value
	var limits []string
	for _, l := range lvmLimits() {
		if (l.from == nil || slices.Compare(v, l.from) >= 0) && slices.Compare(v, l.before) < 0 {
			limits = append(limits, l.what)
		}
	}
	if len(limits) > 0 {
		detail += "; " + strings.Join(limits, "; ")
	}
	return found.result("%s", detail)
}

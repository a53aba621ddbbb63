package crash

import (
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// EndReason returns why a guest's latest QEMU has ended according to its log, in libvirt's words, or "".
func (f Finder) EndReason(guest string) string {
	return endReason(readTail(filepath.Join(f.Root+LogDir, filepath.Base(guest)+".log"), time.Time{}))
}

// endReason returns the first reason after the last start. libvirt also logs one for each refused start.
func endReason(lines []string) (reason string) {
	for _, line := range slices.Backward(lines) {
		m := libvirtLine.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		if strings.HasPrefix(m[2], "starting up") {
			break
		}
		if logged, stopped := strings.CutPrefix(m[2], "shutting down, reason="); stopped {
			reason = logged
		}
	}
	return reason
}

package running

import (
	"encoding/xml"
	"strings"
)

// NBDUnsafe reports whether the guest's QEMU may abort when a client disconnects from its NBD server. Before 8.2.3, it does so
// if the disk belongs to an I/O thread.
//
// The status file has the capabilities of the running process, which may be older than the installed QEMU, but not its
// version. The capability iothread-mapping dates from QEMU 9.0, so it proves the fix.
func (g Guest) NBDUnsafe() bool {
	var status struct {
		Capabilities struct {
			XML string `xml:",innerxml"`
		} `xml:"qemuCaps"`
		Domain struct {
			XML string `xml:",innerxml"` // a thread can also come from <qemu:commandline>
		} `xml:"domain"`
	}
	if xml.Unmarshal(g.XML, &status) != nil {
		return true
	}
	return strings.Contains(status.Domain.XML, "iothread") && !strings.Contains(status.Capabilities.XML, ".iothread-mapping")
}

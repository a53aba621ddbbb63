package cluster

import (
	"virtlvm/internal/libvirt/lockdriver"
)

// configureLockDriver writes the files that name libvirt's lock driver. The fake libvirt does not read them.
func (h *Host) configureLockDriver(name string, gate bool) {
	s := &setup{Host: h}
	s.write(lockdriver.QEMUConf, "lock_manager = '"+name+"'\n")
	s.write("usr/lib64/libvirt/lock-driver/"+name+".so", "")
	if gate {
		s.write(lockdriver.ServiceLink, "")
	}
}

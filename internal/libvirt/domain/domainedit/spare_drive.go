package domainedit

// SpareDrive returns the target and the slot of the empty CD drive of a new guest. It has the last name and the last port of the
// chipset's own controller, so that the disks and drives that are added later get the same ones as without it.
func SpareDrive(hasIDE bool) (target string, _ Slot) {
	if hasIDE {
		return "hdz", Slot{Bus: IDE, Address: Address{Type: IDE, Bus: 1, Unit: 1}}
	}
	return "sdz", Slot{Bus: SATA, Address: Address{Type: SATA, Unit: 5}}
}

// IsSpareDrive reports whether a CD drive has a target of SpareDrive.
func IsSpareDrive(target string) bool { return target == "hdz" || target == "sdz" }

// HasVirtioDriver reports whether a guest can be expected to drive a virtio device.
func (h *Hardware) HasVirtioDriver() bool { return !h.emulated() }

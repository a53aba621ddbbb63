package domain

// Power describes how a guest reacts to a request to shut down.
type Power struct {
	// NoButton is set for an x86 guest without ACPI. Only its agent can receive the request.
	NoButton bool
	// RestartsOnPoweroff is set if <on_poweroff> makes libvirt boot the guest again.
	RestartsOnPoweroff bool
	// StopsOnReboot is set if <on_reboot> makes libvirt stop the guest instead.
	StopsOnReboot bool
}

func powerOf(dom *element) Power {
	return Power{
		NoButton:           listed("x86_64 i686", dom.get("os/type@arch")) && dom.first("features/acpi") == nil,
		RestartsOnPoweroff: listed("restart rename-restart", dom.get("on_poweroff")),
		StopsOnReboot:      listed("destroy preserve", dom.get("on_reboot")),
	}
}

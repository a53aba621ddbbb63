package rpc

import (
	"cmp"
	uuids "uuid"

	"github.com/digitalocean/go-libvirt"
)

// Mishap is a failure inside a guest that libvirt has reported.
type Mishap struct {
	Guest, UUID string
	ID          int // libvirt's for this run
	// Watchdog is the action of the guest's watchdog, such as "reset". It is empty for a panic.
	Watchdog string
	// Dumping is set if the guest runs on after its panic, and may be writing a crash dump.
	Dumping bool
	// Rebooted is set for the event that ends such a state. It is no failure.
	Rebooted bool
}

// mishapOf converts an event.
func mishapOf(event any) (m Mishap, is bool) {
	var dom libvirt.Domain
	switch e := event.(type) {
	case *libvirt.DomainEventCallbackWatchdogMsg:
		actions := map[int32]string{0: "none", 1: "pause", 2: "reset", 3: "poweroff", 4: "shutdown", 5: "debug", 6: "inject-nmi"}
		dom, m.Watchdog = e.Msg.Dom, cmp.Or(actions[e.Msg.Action], "unknown")
	case *libvirt.DomainEventCallbackRebootMsg:
		dom, m.Rebooted = e.Msg.Dom, true
	case *libvirt.DomainEventCallbackLifecycleMsg:
		if e.Msg.Event != int32(libvirt.DomainEventCrashed) {
			return m, false
		}
		dom, m.Dumping = e.Msg.Dom, e.Msg.Detail == int32(libvirt.DomainEventCrashedCrashloaded)
	default:
		return m, false
	}
	m.Guest, m.UUID, m.ID = dom.Name, uuids.UUID(dom.UUID).String(), int(dom.ID)
	return m, true
}

package api

// RouteGuestConsole takes a ConsoleRequest, and upgrades the connection to ConsoleProtocol. So does RoutePeerConsole, for a
// guest that runs on that host.
const (
	RouteGuestConsole = "/v1/guests/console"
	RoutePeerConsole  = "/v1/peer/guest/console"
	ConsoleProtocol   = "virtlvm-console"
)

// ConsoleRequest opens the serial console or the display of a running guest.
type ConsoleRequest struct {
	Guest string `json:"guest"`
	VNC   bool   `json:"vnc,omitempty"`   // the stream is RFB instead of serial data
	Force bool   `json:"force,omitempty"` // disconnect another user of the serial console
}

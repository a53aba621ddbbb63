package api

// HostVerdict says whether a host can run a guest.
type HostVerdict struct {
	Host   string `json:"host"`
	Fit    bool   `json:"fit"`
	Reason string `json:"reason"` // the available memory, or why the host cannot run the guest
}

package api

// The command type that resets a guest's state files.
const (
	KindGuestResetState = "guest.reset-state" // ResetStateArgs -> ResetStateResult
)

// ResetStateArgs deletes the UEFI variables or the TPM state of a stopped guest. At least one must be selected.
type ResetStateArgs struct {
	Guest string `json:"guest"`           // name
	NVRAM bool   `json:"nvram,omitempty"` // reset the UEFI variables
	TPM   bool   `json:"tpm,omitempty"`   // reset the emulated TPM
}

// ResetStateResult is the result of guest.reset-state.
type ResetStateResult struct {
	Guest string `json:"guest"`
	UUID  string `json:"uuid"`
	// Hosts that were not reached. They reset a registered guest when they return, and keep the state of any other.
	NotReached []string `json:"not_reached,omitempty"`
}

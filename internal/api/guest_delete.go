package api

// The command types that delete and rename a guest.
const (
	KindGuestDelete = "guest.delete" // GuestDeleteArgs -> GuestDeleteResult
	KindGuestRename = "guest.rename" // GuestRenameArgs -> GuestRenameResult
)

// GuestDeleteArgs deletes a stopped guest on all hosts, with its snapshots and the volumes that only it uses.
type GuestDeleteArgs struct {
	Guest       string `json:"guest"`                  // name
	KeepVolumes bool   `json:"keep_volumes,omitempty"` // delete no volume
	Discard     bool   `json:"discard,omitempty"`      // zero and discard the volumes first, so that a thin LUN reclaims them
	// The IDs of the disks to delete, also if they are detached. The other disks are kept. By default the guest's attached disks.
	Disks []string `json:"disks,omitempty"`
}

// GuestDeleteResult is the result of guest.delete.
type GuestDeleteResult struct {
	Guest   string      `json:"guest"`
	UUID    string      `json:"uuid"`
	Deleted []string    `json:"deleted,omitempty"` // "vg/lv"
	Kept    []KeptImage `json:"kept,omitempty"`
	// The directory with the TPM state that may unlock what is kept, on the executor and the other hosts that defined the guest.
	KeptState string `json:"kept_state,omitempty"`
	// Hosts that were not reached. They remove their copies of the guest when they return.
	NotReached []string `json:"not_reached,omitempty"`
}

// KeptImage is a volume or file of a deleted guest that still exists.
type KeptImage struct {
	Volume string `json:"volume"` // "vg/lv", or a path
	Reason string `json:"reason"`
}

// GuestRenameArgs renames a stopped guest on all hosts. Its volumes keep their names.
type GuestRenameArgs struct {
	Guest string `json:"guest"` // current name
	Name  string `json:"name"`  // new name
}

// GuestRenameResult is the result of guest.rename.
type GuestRenameResult struct {
	Guest string `json:"guest"` // new name
	UUID  string `json:"uuid"`
	// Hosts that were not reached. They rename their copies of the guest when they return.
	NotReached []string `json:"not_reached,omitempty"`
}

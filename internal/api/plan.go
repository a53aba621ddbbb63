package api

import "encoding/json"

// CommandPlan is the result of a dry run.
type CommandPlan struct {
	Kind    string   `json:"kind"`
	Host    string   `json:"host"` // host that would run the command
	Targets []string `json:"targets"`
	// Losses is what the command would destroy or discard.
	Losses []PlannedLoss `json:"losses,omitempty"`
	// Changes is what else would be different afterwards.
	Changes []PlannedChange `json:"changes,omitempty"`
	Volumes []PlannedVolume `json:"volumes"` // empty if the command type has no per-volume plan
	// Guests is present for the command types that start, stop, distribute, delete, rename or replace guests.
	Guests []PlannedGuest `json:"guests,omitempty"`
	// Backups is present for backup.prune, oldest first. For backup.restore, it has the backup to restore.
	Backups []PlannedBackup `json:"backups,omitempty"`
	// Definition is the libvirt XML of the guest, for the command types that create one.
	Definition string `json:"definition,omitempty"`
	// Notes are warnings, and what an import would replace or drop.
	Notes []string `json:"notes,omitempty"`
	// Remedies are commands that the notes advise. They can advise others too.
	Remedies []Remedy `json:"remedies,omitempty"`
	// StopFirst is present if the command is refused until a guest is stopped. Only a request with "assume_stopped" gets such a plan.
	StopFirst PlannedStop `json:"stop_first,omitzero"`
	// Digest identifies the host, the losses and the changes. Pass it as the argument "confirmed" to run this plan or nothing.
	Digest   string    `json:"digest,omitempty"`
	Warnings []Warning `json:"warnings,omitempty"`
}

// PlannedStop is a running guest that a plan assumes to have stopped. The digest ignores it.
type PlannedStop struct {
	Guest  string `json:"guest"`
	Note   string `json:"note"`   // says so, and is also the first of the plan's notes
	Remedy Remedy `json:"remedy"` // stops the guest
}

// PlannedLoss is something that a command would destroy or discard.
type PlannedLoss struct {
	Object string `json:"object"`           // such as "guest vm1" or "volume vg/lv"
	ID     string `json:"id,omitempty"`     // tells the object from a later one with its name
	What   string `json:"what"`             // what is lost of it, such as "all its data"
	Detail string `json:"detail,omitempty"` // figures that can drift, such as a size or an age; the digest ignores them
}

// PlannedChange is a property of an object that a command would change.
type PlannedChange struct {
	Object   string `json:"object"`           // such as "guest vm1" or "volume vg/lv"
	ID       string `json:"id,omitempty"`     // tells the object from a later one with its name; absent for a new one
	Property string `json:"property"`         // such as "memory" or "disk vdb"
	From     string `json:"from,omitempty"`   // absent if it is new
	To       string `json:"to,omitempty"`     // absent if it is removed
	Detail   string `json:"detail,omitempty"` // figures that can drift, such as a size or an age; the digest ignores them
}

// The properties whose changes CommandPlan.Guests and CommandPlan.Volumes can repeat.
const (
	PropertyState    = "state"    // whether and where a guest runs
	PropertyLocation = "location" // where a volume moves
)

// PlannedVolume is what a command would do with one volume.
type PlannedVolume struct {
	Volume string `json:"volume"` // "vg/lv", or the path of a file
	Guest  string `json:"guest,omitempty"`
	Disk   string `json:"disk,omitempty"` // target device, such as "vda"
	Tier   string `json:"tier"`           // "stays", "transfer" (lock), "lightweight" (definition), "full" (data copy) or "delete"
	To     string `json:"to"`             // volume, file, host or pool
	Bytes  int64  `json:"bytes"`          // bytes to copy
	Reason string `json:"reason"`         // why this tier applies
}

// ArgConfirmed is the argument, common to all command types, that takes the Digest of a CommandPlan.
const ArgConfirmed = "confirmed"

// Confirm returns the request, bound to the plan with a digest. An empty digest binds nothing.
func (r CommandRequest) Confirm(digest string) (CommandRequest, error) {
	if digest == "" {
		return r, nil
	}
	var args map[string]json.RawMessage
	if err := json.Unmarshal(r.Args, &args); err != nil || args == nil {
		return r, NewError(KindBadRequest, "args must be a JSON object")
	}
	args[ArgConfirmed], _ = json.Marshal(digest)
	r.Args, _ = json.Marshal(args)
	return r, nil
}

package api

import "time"

// RouteBackupSpace has the space in the directories of the backup policies.
const RouteBackupSpace = "/v1/backup/space" // GET -> []BackupSpace

// RunsAhead is the number of runs for which a backup directory should have room.
const RunsAhead = 3

// DirectorySpace describes the file system of a backup directory.
type DirectorySpace struct {
	Dir  string `json:"dir"`
	Size int64  `json:"size"` // bytes; 0 if it is unknown
	Free int64  `json:"free"` // bytes
}

// BackupSpace is the use of one backup directory. Its sizes are those of the images, in bytes.
type BackupSpace struct {
	DirectorySpace
	Measured time.Time `json:"measured,omitzero"` // absent if there are no figures
	// Problem is why the figures are missing or outdated.
	Problem string `json:"problem,omitempty"`
	Used    int64  `json:"used"` // bytes, of all its backups, including manual ones
	// Low means that the file system lacks room for three runs of all policies that use it.
	Low      bool          `json:"low,omitempty"`
	Policies []PolicySpace `json:"policies"`
	Guests   []GuestSpace  `json:"guests"`
}

// PolicySpace is the part of one policy in a BackupSpace.
type PolicySpace struct {
	Policy  string `json:"policy"`
	Used    int64  `json:"used"`     // bytes
	NextRun int64  `json:"next_run"` // the estimated bytes that a run adds, before its prune
}

// GuestSpace is the part of one guest in a BackupSpace.
type GuestSpace struct {
	Guest   string    `json:"guest"` // its name in its latest backup
	UUID    string    `json:"uuid,omitempty"`
	Backups int       `json:"backups"`          // their number
	Used    int64     `json:"used"`             // bytes
	Deleted time.Time `json:"deleted,omitzero"` // when the guest was deleted, if it was
}

// SpaceByGuest adds up a listing, in its order.
func SpaceByGuest(backups []Backup) []GuestSpace {
	all := []GuestSpace{}
	places := map[string]int{}
	for _, b := range backups {
		key := b.UUID
		if key == "" { // its manifest is unreadable
			key = b.Guest
		}
		if _, isKnown := places[key]; !isKnown {
			places[key] = len(all)
			all = append(all, GuestSpace{UUID: b.UUID})
		}
		guest := &all[places[key]]
		guest.Guest = b.Guest
		guest.Deleted = b.GuestDeleted
		guest.Backups++
		guest.Used += b.Used()
	}
	return all
}

// Used returns the bytes in the images of a backup, and in those of pruned backups that it still depends on.
func (b Backup) Used() int64 { return b.Size + b.RetiredSize }

package move

import (
	"cmp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// movePlan is the plan that the journal stores, and that the intent in a guest's record contains.
type movePlan struct {
	Tier  string `json:"tier"`            // api.TierFull, api.TierTransfer or api.TierLightweight
	Guest string `json:"guest,omitempty"` // the name of the running guest
	UUID  string `json:"uuid,omitempty"`  // the UUID of the running guest; empty if none runs
	// Disks are the disks that move. A transfer or a lightweight move has exactly one.
	Disks     []moveDisk `json:"disks,omitempty"`
	ToHost    string     `json:"to_host,omitempty"`
	ToPool    string     `json:"to_pool,omitempty"`
	Bandwidth int64      `json:"bandwidth,omitempty"` // MiB/s
	// Left lists the writable file disks that were not selected.
	Left []string `json:"left,omitempty"`
	// LeftDevices lists the writable disks on block devices that stay.
	LeftDevices []string `json:"left_devices,omitempty"`
	// Thin requests thin volumes for all disks.
	Thin bool `json:"thin,omitempty"`
	// Owner is the guest whose record gets the intent. It is zero for a volume without a guest.
	Owner guestdisk.User `json:"owner,omitzero"`
	// Relocation is set if the move includes more than the disks.
	Relocation *relocation `json:"relocation,omitempty"`
	// PrecedesPrune is set if a later stage deletes the superseded volumes. The result leaves it to that stage to report on them.
	PrecedesPrune bool `json:"precedes_prune,omitempty"`

	// liveObstacle is set in a preview if the running guest must be stopped first. It is the refusal of a submission.
	liveObstacle error
	// compacts is set while a compaction is planned, which may take from the reserve. It is not stored.
	compacts bool
	// volumeRequest is all that is known of a volume.move whose executor never replied.
	volumeRequest api.MoveArgs
}

// moveDisk is one volume, file or block device that moves.
type moveDisk struct {
	// isSeed is set during the planning for a cloud-init seed.
	isSeed bool

	Volume   string         `json:"volume"` // the source: "vg/lv", or the path of a file or block device
	SourceID model.VolumeID `json:"source_id"`
	Dest     string         `json:"dest,omitempty"` // "vg/lv", or the path of a file
	Size     int64          `json:"size"`           // bytes of the source
	// Users is the running guest, or else the guests that are defined with the disk on this host.
	Users []diskUser `json:"users,omitempty"`
	// Format and ToFormat are the formats of the source and the destination: "raw" or "qcow2".
	Format   string `json:"format"`
	ToFormat string `json:"to_format"`
	// Tags are set on the new volume.
	Tags []string `json:"tags,omitempty"`
	// Properties are read from the source. The new volume gets them once it is complete.
	Properties model.Properties `json:"properties,omitzero"`
	// File is the source and Target the destination, if they are files.
	File   hostfile.File   `json:"file,omitzero"`
	Target hostfile.Target `json:"target,omitzero"`
	// Device is set if File is a block device.
	Device *deviceFacts `json:"device,omitempty"`
	// Rewrite copies the guest's data rather than the bytes of the source, although the format stays the same.
	Rewrite bool `json:"rewrite,omitempty"`
	// Rebase stores the absolute path of the backing image in the copy. Start determines it again.
	Rebase bool `json:"-"`
	// Chain is the disk with its new backing chain, if that moves too. The first image still has the path of the source.
	Chain []api.Image `json:"chain,omitempty"`
	// Root is set if the disk is a layer of the guest's snapshots. It is the path of the disk's lowest layer (chain.Tree.Root).
	Root string `json:"root,omitempty"`
	// Declare is the chain of a stopped guest's file, top first, if its definition lacks some of the images (deps.AdmitDisk).
	Declare []api.Image `json:"declare,omitempty"`
	// Sparse sizes a thin destination by the data of the source, regardless of how far QEMU has written.
	Sparse bool `json:"sparse,omitempty"`
	// Note is appended to the plan and the result.
	Note string `json:"note,omitempty"`

	room int64 // bytes that the copy needs; set only while planning
}

// diskUser is a guest that has a disk, and the disk's target in it.
type diskUser struct {
	Guest  string `json:"guest"`
	UUID   string `json:"uuid"`
	Target string `json:"target"` // "vda"
}

// work identifies the command to the engine. A live move acts on behalf of its guest.
func (p movePlan) work(key string) activation.Owner {
	isSparse := func(disk moveDisk) bool { return disk.Sparse }
	return activation.Owner{Key: key, Guest: p.UUID, Compacts: slices.ContainsFunc(p.Disks, isSparse)}
}

// running reports whether the guest was running when the move was planned, which makes it a live move.
func (p movePlan) running() bool { return p.UUID != "" }

// target returns the disk's target in its first guest, or "" if it has no guest.
func (d moveDisk) target() string {
	if len(d.Users) == 0 {
		return ""
	}
	return d.Users[0].Target
}

// guestUUID returns the UUID of the disk's first guest, or "" if it has no guest.
func (d moveDisk) guestUUID() string { return cmp.Or(d.Users...).UUID }

func (d moveDisk) changesFormat() bool { return d.Format != d.ToFormat }

// reencodes reports whether the copy is a new image with the guest's data, rather than the bytes of the source.
func (d moveDisk) reencodes() bool { return d.changesFormat() || d.Rewrite }

// staysRaw reports whether both the source and the destination are raw.
func (d moveDisk) staysRaw() bool { return d.Format == storage.Raw && d.ToFormat == storage.Raw }

// users returns the guests of all disks, each once.
func (p movePlan) users() []diskUser {
	seen := map[string]bool{}
	var all []diskUser
	for _, disk := range p.Disks {
		for _, user := range disk.Users {
			if !seen[user.UUID] {
				all = append(all, user)
			}
			seen[user.UUID] = true
		}
	}
	return all
}

// sourceNames lists the sources for a message.
func sourceNames(disks []moveDisk) string {
	all := make([]string, 0, len(disks))
	for _, disk := range disks {
		all = append(all, disk.Volume)
	}
	return strings.Join(all, ", ")
}

// fromTo lists "SOURCE to DESTINATION" for a message.
func fromTo(disks []moveDisk) string {
	all := make([]string, 0, len(disks))
	for _, disk := range disks {
		all = append(all, disk.Volume+" to "+disk.Dest)
	}
	return strings.Join(all, ", ")
}

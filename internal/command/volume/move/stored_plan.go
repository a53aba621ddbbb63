package move

import (
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/activation"
)

// movePlan is the stored plan.
type movePlan struct {
	Tier  string `json:"tier"`            // see api.TierFull
	Guest string `json:"guest,omitempty"` // the running guest
	UUID  string `json:"uuid,omitempty"`  // empty: none runs
	// Disks are the disks that move. A transfer or a lightweight move has exactly one.
	Disks     []moveDisk `json:"disks,omitempty"`
	ToHost    string     `json:"to_host,omitempty"`
	ToPool    string     `json:"to_pool,omitempty"`
	Bandwidth int64      `json:"bandwidth,omitempty"` // MiB/s
	// Left lists the writable file disks that were not selected.
	Left []string `json:"left,omitempty"`
	// Thin requests thin volumes for all disks.
	Thin bool `json:"thin,omitempty"`
	// Owner is the guest whose record gets the intent. It is zero for a volume without a guest.
	Owner deps.User `json:"owner,omitzero"`
	// Relocation is set if the move includes more than the disks.
	Relocation *relocation `json:"relocation,omitempty"`
}

// moveDisk is one volume or file that moves.
type moveDisk struct {
	Volume   string         `json:"volume"` // "vg/lv", or the path of a file
	SourceID model.VolumeID `json:"source_id"`
	Dest     string         `json:"dest,omitempty"` // "vg/lv", or the path of a file
	Size     int64          `json:"size"`           // bytes of the source
	// Users is the running guest, or else the guests that are defined with the disk on this host.
	Users []diskUser `json:"users,omitempty"`
	// Formats of the images: "raw", "qcow2".
	Format   string `json:"format"`
	ToFormat string `json:"to_format"`
	// Tags that the new volume gets.
	Tags []string `json:"tags,omitempty"`
	// Properties of the source, which the new volume gets once it is complete.
	Properties model.Properties `json:"properties,omitzero"`
	// File is the source and Target the destination, if they are files.
	File   hostfile.File   `json:"file,omitzero"`
	Target hostfile.Target `json:"target,omitzero"`
	// Rewrite copies the guest's data rather than the bytes of the source, although the format stays the same.
	Rewrite bool `json:"rewrite,omitempty"`
	// Rebase stores the absolute path of the backing image in the copy.
	Rebase bool `json:"-"`
	// Chain is the destination with its backing chain, if that moves too. Root is as in image.
	Chain []api.Image `json:"chain,omitempty"`
	Root  string      `json:"root,omitempty"`
	// Declare is the result of deps.AdmitDisk for a file of a stopped guest.
	Declare []api.Image `json:"declare,omitempty"`
	// Sparse sizes a thin destination by the data of the source, regardless of how far QEMU has written.
	Sparse bool `json:"sparse,omitempty"`
	// Note is appended to the plan and the result.
	Note string `json:"note,omitempty"`

	room int64 // space that the copy needs; set only while planning
}

type diskUser struct {
	Guest  string `json:"guest"`
	UUID   string `json:"uuid"`
	Target string `json:"target"` // "vda"
}

func (p movePlan) work(key string) activation.Work { return activation.Work{Key: key, Guest: p.UUID} }

func (p movePlan) running() bool { return p.UUID != "" }

// target returns the disk's target in its first guest.
func (d moveDisk) target() string {
	if len(d.Users) == 0 {
		return ""
	}
	return d.Users[0].Target
}

// users are the guests of all disks, each once.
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

func sourceNames(disks []moveDisk) string {
	all := make([]string, 0, len(disks))
	for _, disk := range disks {
		all = append(all, disk.Volume)
	}
	return strings.Join(all, ", ")
}

func fromTo(disks []moveDisk) string {
	all := make([]string, 0, len(disks))
	for _, disk := range disks {
		all = append(all, disk.Volume+" to "+disk.Dest)
	}
	return strings.Join(all, ", ")
}

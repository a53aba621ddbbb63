package move

import (
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/managedlv"
)

// A relocation moves more than the disks: their backing images, the other layers of the guest's snapshots, and its
// record. Its subject can also be one volume that is no guest's own disk, such as a template. A job copies the images that
// no guest writes, and each copy gets the path of its parent's copy. The disks switch to the copies only after that, so a
// guest always has one complete chain.
//
// Steps:
//  1. Lock the guest's record, and verify that its snapshots are still those of the plan (startRelocation).
//  2. Lock each image and create its copy, tagged as incomplete. The job fills and verifies it, or only verifies a copy
//     that exists already. The disks are copied by the same job (offline.go), or by mirrors beside it (live.go).
//  3. Verify that the command has kept its locks, and write the new backing path into each copy (linkCopies). After a
//     failure up to here, the disks are aborted, unless they have begun to switch.
//  4. Switch the disks, by the protocol of a live or offline move. Before the destination of a disk is committed, commit
//     the copies of its images, enter them in the guest's snapshots, and supersede the original layers (adoptCopies).
//  5. Do the same for the layers that no disk has taken along. If the subject is a volume, commit its copy, supersede
//     the original, and update the definitions that use it. Move the record last (finishRest).
//  6. Remove the copies that are still incomplete, and release the command's holds.
//
// Commit point: for a disk and its images, that of the disk's move. For the other layers, the update of the snapshots in
// the record. For a volume that is the subject, the superseded tag on the original.
//
// After a crash: the job, the mirrors and the command's locks outlive the daemon, and the next one repeats Finish.
//
// If the host fails before a commit point, the originals remain in use. The executor has lost its locks when it returns,
// so it fails the command and removes the incomplete copies. After the commit point of a disk, Recover completes step 4
// for that disk. No other host performs step 5. A repeated command does, and reuses the copies that were committed.

// relocation is the part of a stored plan that describes what moves besides the disks.
type relocation struct {
	// Guest and UUID identify the guest. They are empty if the subject is a volume, which is then the last of the Images.
	// If the subject is a record, Guest is the name of that volume, and UUID that of its guest.
	Guest  string  `json:"guest,omitempty"`
	UUID   string  `json:"uuid,omitempty"`
	Images []image `json:"images,omitempty"` // parents first
	// Backing is the new backing chain of a volume that is the subject, if a definition declares the old one.
	Backing []api.Image `json:"backing,omitempty"`
	// Tree is the digest of the guest's snapshots.
	Tree string `json:"tree,omitempty"`
	// Record is the volume of the guest's record, if that moves. It moves to RecordVG, after everything else.
	Record   string `json:"record,omitempty"`
	RecordVG string `json:"record_vg,omitempty"`
}

// image is a volume that is copied byte for byte.
type image struct {
	Volume string         `json:"volume"`
	ID     model.VolumeID `json:"id"`
	Dest   string         `json:"dest"`
	Size   int64          `json:"size"`
	Format string         `json:"format"`
	Role   model.Role     `json:"role"` // in which the source is held
	// Backing is the path of the copy's backing image.
	Backing string `json:"backing,omitempty"`
	// Root is set for a layer of the guest's snapshots. It is the path of the lowest layer of the same disk
	// (chain.Tree.Root). Any other image may be shared, so its original stays.
	Root string `json:"root,omitempty"`
	// Copied means that the move of another guest has created the copy, so it is only verified.
	Copied bool `json:"copied,omitempty"`
}

// isSnapshotLayer reports whether the image belongs to the guest's snapshots, and is not merely a backing image.
func (img image) isSnapshotLayer() bool { return img.Root != "" }

// empty reports whether nothing moves besides the disks. r may be nil.
func (r *relocation) empty() bool {
	if r == nil {
		return true
	}
	return len(r.Images) == 0 && r.Record == ""
}

// hasGuest is false if the subject is a volume that belongs to no guest.
func (r *relocation) hasGuest() bool { return r.UUID != "" }

// lastImage returns the image that was planned last. If the subject is a volume, it is that volume.
func (r *relocation) lastImage() *image { return &r.Images[len(r.Images)-1] }

// targets returns the command targets of the images. They include the guest, unless a disk of the plan already does.
func (r *relocation) targets(plan movePlan) []command.Target {
	var targets []command.Target
	if r.hasGuest() && len(plan.Disks) == 0 {
		targets = append(targets, command.GuestTarget(r.UUID, r.Guest))
	}
	for _, img := range r.Images {
		source := command.Target{Volume: img.ID, Name: img.Volume, Shared: img.Role == model.RoleBacking}
		targets = append(targets, source, command.PlannedTarget(img.Dest))
	}
	return targets
}

// describe lists the images and the record, for --plan.
func (r *relocation) describe() []api.PlannedVolume {
	var volumes []api.PlannedVolume
	for _, img := range r.Images {
		planned := api.PlannedVolume{Volume: img.Volume, Guest: r.Guest, To: img.Dest}
		if img.Copied {
			planned.Tier = api.TierLightweight
			planned.Reason = "its copy exists, and is verified"
		} else {
			planned.Tier = api.TierFull
			planned.Bytes = img.Size
			planned.Reason = "qemu-img copies and verifies it"
		}
		volumes = append(volumes, planned)
	}
	if r.Record != "" {
		volumes = append(volumes, api.PlannedVolume{Volume: r.Record, Guest: r.Guest, Tier: api.TierFull, To: r.RecordVG, Reason: "the record"})
	}
	return volumes
}

// room returns the bytes that the images need in a VG.
func (r *relocation) room(vg string) int64 {
	var need int64
	for _, img := range r.Images {
		if !img.Copied && managedlv.VGOf(img.Dest) == vg {
			need += img.Size
		}
	}
	return need
}

// withAncestors returns the selected images together with those that they are based on, parents first.
func (r *relocation) withAncestors(selected func(image) bool) []image {
	var images []image
	needed := map[string]bool{} // by the path of the copy
	for _, img := range slices.Backward(r.Images) {
		if selected(img) || needed[managedlv.Device(img.Dest)] {
			images = slices.Insert(images, 0, img)
			needed[img.Backing] = true
		}
	}
	return images
}

// withoutTags returns a copy of tags without those that have one of the prefixes.
func withoutTags(tags []string, prefixes ...string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(tag string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(tag, prefix) })
	})
}

package move

import (
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// relocation is what moves besides the disks. A job copies the images that no guest writes, and gives each the path of
// its parent's copy. The disks switch to the copies only after that, so a guest always has one complete chain.
type relocation struct {
	// Guest and UUID are empty if the subject is a volume. That is then the last of the Images, or the Record.
	Guest  string  `json:"guest,omitempty"`
	UUID   string  `json:"uuid,omitempty"`
	Images []image `json:"images,omitempty"` // parents first
	// Backing is the new backing chain of a volume that is the subject, if a definition declares the old one.
	Backing []api.Image `json:"backing,omitempty"`
	// Tree is the digest of the guest's snapshots.
	Tree string `json:"tree,omitempty"`
	// Record moves to RecordVG, after everything else.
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
	// Root is chain.Tree.Root for a layer of the guest's snapshots. Any other image may be shared, so its original stays.
	Root string `json:"root,omitempty"`
	// Copied means that the move of another guest has created the copy, so it is only verified.
	Copied bool `json:"copied,omitempty"`
}

func (r *relocation) empty() bool { return r == nil || len(r.Images) == 0 && r.Record == "" }

func (r *relocation) targets(plan movePlan) (all []command.Target) {
	if r.UUID != "" && len(plan.Disks) == 0 {
		all = append(all, deps.GuestTarget(r.UUID, r.Guest))
	}
	for _, img := range r.Images {
		all = append(all, command.Target{Volume: img.ID, Name: img.Volume, Shared: img.Role == model.RoleBacking}, deps.PlannedTarget(img.Dest))
	}
	return all
}

func (r *relocation) describe() (all []api.PlannedVolume) {
	for _, img := range r.Images {
		v := api.PlannedVolume{Volume: img.Volume, Guest: r.Guest, Tier: api.TierFull, To: img.Dest, Bytes: img.Size, Reason: "qemu-img copies and verifies it"}
		if img.Copied {
			v.Tier, v.Bytes, v.Reason = api.TierLightweight, 0, "its copy exists, and is verified"
		}
		all = append(all, v)
	}
	if r.Record != "" {
		all = append(all, api.PlannedVolume{Volume: r.Record, Guest: r.Guest, Tier: api.TierFull, To: r.RecordVG, Reason: "the record"})
	}
	return all
}

// room returns the space that the images need in a VG.
func (r *relocation) room(vg string) (need int64) {
	for _, img := range r.Images {
		if !img.Copied && deps.VGOf(img.Dest) == vg {
			need += img.Size
		}
	}
	return need
}

// withAncestors returns the images that pass a test, together with those that they are based on.
func (r *relocation) withAncestors(selected func(image) bool) (all []image) {
	needed := map[string]bool{}
	for _, img := range slices.Backward(r.Images) {
		if selected(img) || needed[deps.Device(img.Dest)] {
			all, needed[img.Backing] = slices.Insert(all, 0, img), true
		}
	}
	return all
}

func withoutTags(tags []string, prefixes ...string) []string {
	return slices.DeleteFunc(slices.Clone(tags), func(tag string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(tag, prefix) })
	})
}

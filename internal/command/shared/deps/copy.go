package deps

import (
	"cmp"
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/engine/activation"
)

// CopyPlan is the stored plan.
type CopyPlan struct {
	api.CopyArgs
	// Admitted is the result of Admit for a source whose header a guest will read from the destination. With Redeclare,
	// the definitions get its backing chain, or else none.
	Admitted  []api.Image `json:"admitted,omitempty"`
	Redeclare bool        `json:"redeclare,omitempty"`

	SourceID model.VolumeID `json:"source_id"`
	// Existed identifies a destination that is overwritten.
	Existed model.VolumeID `json:"existed,omitzero"`
	// Was contains its tags at planning. They can include this command's own if the executor lost its journal and
	// received the request again.
	Was  []string `json:"was,omitempty"`
	Size int64    `json:"size"` // of the source, bytes
	// Tags describe the image on the destination.
	Tags []string `json:"tags,omitempty"`
	// KeepsImage is set for a qcow2 image that is copied as raw to raw because a conversion is not wanted or not possible.
	KeepsImage bool `json:"keeps_image,omitempty"`
	// Flatten allows a backing chain to be merged into the copy; chain is then the source's chainName.
	Flatten bool   `json:"-"`
	Chain   string `json:"-"`
	// Options are the creation options of a new qcow2 image.
	Options []string `json:"-"`
}

// Bytewise reports whether the copy needs no format conversion.
func (p CopyPlan) Bytewise() bool { return p.Format == FormatRaw && p.ToFormat == FormatRaw }

// CreatesDestination reports whether the destination did not exist at planning.
func (p CopyPlan) CreatesDestination() bool { return p.Existed == model.VolumeID{} }

// Role returns the role of the source: exclusive, unless the request allows other readers.
func (p CopyPlan) Role() model.Role {
	if p.Shared {
		return model.RoleReadOnly
	}
	return model.RoleWritable
}

// Readable returns nil if no guest can write the source, so that it can be copied.
func (d Deps) Readable(ctx context.Context, src model.Volume, shared bool) error {
	if err := CheckComplete(src); err != nil {
		return err
	}
	for _, h := range d.Engine.HoldsOf(src.ID) {
		onlyReads := h.Role == model.RoleReadOnly || h.Role == model.RoleBacking
		if !model.IsGuest(h.Owner) || (shared && onlyReads) {
			continue
		}
		remedy := "stop the guest, or copy the disk with " + api.Advise("virtlvm volume snapshot %s --to-volume VG/LV", src.Name())
		if onlyReads {
			remedy = "stop the guest, or run " + api.Advise("virtlvm volume copy %s VG/LV --shared", src.Name())
		}
		return InUse("%s is in use on %s by %s as a %s disk; %s", src.Name(), d.Host, h.Subject(), h.Role, remedy)
	}
	return d.Engine.Free(ctx, activation.Work{}, src, CopyPlan{CopyArgs: api.CopyArgs{Shared: shared}}.Role())
}

// Copy returns the source and the options of the copy; see dest.Target.Fill.
func (p CopyPlan) Copy() qemuimg.Copy {
	return qemuimg.Copy{
		From:      qemuimg.Image{Name: cmp.Or(p.Chain, Device(p.Source)), Format: p.Format, Direct: !filepath.IsAbs(p.Source)},
		To:        qemuimg.Image{Format: p.ToFormat},
		Bandwidth: p.Bandwidth, Options: p.Options,
	}
}

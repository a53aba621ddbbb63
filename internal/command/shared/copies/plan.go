package copies

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// Plan is the stored form of the copy of an idle volume. Its Format and ToFormat are first the requested formats. After Choose,
// they are those that qemu-img is given: raw to raw for a verbatim copy, whatever the image is.
type Plan struct {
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
	// Flatten allows a backing chain to be merged into the copy; Chain is then the source's qemuimg.ChainName.
	Flatten bool   `json:"-"`
	Chain   string `json:"-"`
	// Options are the creation options of a new qcow2 image.
	Options []string `json:"-"`
}

// Choose decides how the source is copied, and records that. dir is the directory of the copy.
func (p *Plan) Choose(src storage.Volume, dir string) error {
	c, err := copyplan.Choose(copyplan.Source{Volume: src}, copyplan.Wanted{
		Format:    p.ToFormat,
		Compact:   p.Format != "" || p.ToFormat != "",
		Flatten:   p.Flatten,
		Relocated: dir != device(src.VG),
	})
	if err != nil {
		return err
	}
	p.Record(src, c)
	return nil
}

// Record stores the formats and tags of a copy.
func (p *Plan) Record(src storage.Volume, c copyplan.Copy) {
	p.Format = src.Image.Format
	p.ToFormat = c.Format
	p.Tags = c.Tags
	p.KeepsImage = c.Method.Verbatim() && c.Format == storage.Qcow2
	if c.Method.Verbatim() {
		p.Format = storage.Raw
		p.ToFormat = storage.Raw
	}
}

// Method returns what Record has stored of the method: Bytes for a verbatim copy, and otherwise Convert.
func (p Plan) Method() copyplan.Method {
	if p.Format == storage.Raw && p.ToFormat == storage.Raw {
		return copyplan.Bytes
	}
	return copyplan.Convert
}

// CreatesDestination reports whether the destination did not exist at planning.
func (p Plan) CreatesDestination() bool { return p.Existed == model.VolumeID{} }

// Role returns the role of the source: exclusive, unless the request allows other readers.
func (p Plan) Role() model.Role { return roleOf(p.Shared) }

func roleOf(shared bool) model.Role {
	if shared {
		return model.RoleReadOnly
	}
	return model.RoleWritable
}

// Copy returns the source and the options of the copy; see dest.Target.Fill.
func (p Plan) Copy() qemuimg.Copy {
	return qemuimg.Copy{
		From:      qemuimg.Image{Name: cmp.Or(p.Chain, device(p.Source)), Format: p.Format, Direct: !filepath.IsAbs(p.Source)},
		To:        qemuimg.Image{Format: p.ToFormat},
		Bandwidth: p.Bandwidth, Options: p.Options,
	}
}

// Head names the first bytes of a volume as a raw image.
func Head(volume string, size int64) string {
	return qemuimg.JSONName(qemuimg.Node{"driver": storage.Raw, "size": size, "file": qemuimg.Node{"filename": device(volume)}})
}

// Choose is Plan.Choose for a volume that has not been described yet. An explicit raw-to-raw request copies the bytes,
// whatever they are.
func (s Sources) Choose(ctx context.Context, p *Plan, src model.Volume, dir string) (storage.Volume, error) {
	if p.Format == storage.Raw && cmp.Or(p.ToFormat, storage.Raw) == storage.Raw {
		content := s.Engine.Describe(ctx, src, "")
		p.ToFormat = storage.Raw
		p.Tags = content.ContentTags()
		return content, content.CheckLockable(s.Host)
	}
	content, err := s.Describe(ctx, src, p.Format, 0)
	if err != nil {
		return content, err
	}
	return content, p.Choose(content, dir)
}

// Open repeats the checks of a conversion now that the command holds the source, and acquires the backing chain if it is to
// be flattened. It returns the number of bytes to copy and the space that the copy needs.
func (s Sources) Open(ctx context.Context, w activation.Owner, p *Plan, src model.Volume) (length, need int64, err error) {
	if p.Method().Verbatim() {
		length = s.openVerbatim(ctx, p, src)
		return length, length, nil
	}

	content := s.Engine.Describe(ctx, src, p.Format)
	if err := copyplan.Convertible(content, p.Flatten); err != nil {
		return 0, 0, err
	}
	if err := s.AcquireLayers(ctx, w, content.Backing); err != nil {
		return 0, 0, err
	}
	if content.Image.Header.Backing != "" || len(content.Backing) > 0 {
		p.Chain = qemuimg.ChainName(content.Image, content.Backing)
	}

	toFile := filepath.IsAbs(p.Destination)
	want := copyplan.Wanted{
		Format:  p.ToFormat,
		Thin:    copyplan.IsThin(p.Tags) && !toFile,
		Flatten: p.Flatten,
		// A file can grow, and an existing volume is not refused as long as the image fits.
		Bare: toFile || !p.CreatesDestination(),
	}
	c := copyplan.Decided(copyplan.Source{Volume: content}, want, true)
	p.Options = c.Options
	vg, _, _ := strings.Cut(p.Destination, "/")
	need, err = c.Size(ctx, s.Sizer, vg)
	return c.Virtual, need, err
}

// openVerbatim returns the number of bytes to copy. A thin volume that is overwritten gets only the used part of a thick one.
func (s Sources) openVerbatim(ctx context.Context, p *Plan, src model.Volume) int64 {
	becomesThin := copyplan.IsThin(p.Tags) && !src.Thin()
	if !becomesThin || p.CreatesDestination() {
		return src.Size
	}
	end := s.Sizer.ImageEnd(ctx, src)
	p.Chain = Head(src.Name(), end)
	return end
}

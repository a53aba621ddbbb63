package deps

import (
	"cmp"
	"context"
	"strconv"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// CopyPlan is the stored plan.
type CopyPlan struct {
	api.CopyArgs
	SourceID model.VolumeID `json:"source_id"`
	// Existed identifies a destination that is overwritten.
	Existed model.VolumeID `json:"existed,omitzero"`
	// Was contains its tags at planning. They can include this command's own if the executor lost its journal and
	// received the request again.
	Was  []string `json:"was,omitempty"`
	Size int64    `json:"size"` // of the source, bytes
	// Tags describe the image on the destination.
	Tags []string `json:"tags,omitempty"`
	// Flatten allows a backing chain to be merged into the copy; chain is then the source's chainName.
	Flatten bool   `json:"-"`
	Chain   string `json:"-"`
	// Options are the creation options of a new qcow2 image.
	Options []string `json:"-"`
}

// Bytewise reports whether the copy needs no format conversion.
func (p CopyPlan) Bytewise() bool { return p.Format == FormatRaw && p.ToFormat == FormatRaw }

func (p CopyPlan) sourceName() string { return cmp.Or(p.Chain, Device(p.Source)) }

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
		if model.IsGuest(h.Owner) && (!shared || h.Role != model.RoleReadOnly && h.Role != model.RoleBacking) {
			return InUse("%s is in use on this host (%s) by %s as a %s disk; stop the guest, or copy the disk with 'virtlvm volume snapshot'", src.Name(), d.Host, h.Subject(), h.Role)
		}
	}
	return d.Engine.Free(ctx, activation.Work{}, src, CopyPlan{CopyArgs: api.CopyArgs{Shared: shared}}.Role())
}

// HostDevice is QEMU's driver for block devices.
const HostDevice = "host_device"

// CopySteps returns the qemu-img commands that copy and verify a volume. Formats are never probed, because a guest
// controls the content of a raw disk. The page cache is bypassed, so that verification reads the storage. Only the
// virtual size is compared, since the destination may be larger.
func CopySteps(p CopyPlan, virtual, room int64, driver string) [][]string {
	src, dst := p.sourceName(), Device(p.Destination)
	var steps [][]string
	if p.ToFormat == FormatQcow2 {
		steps = append(steps, formatStep(dst, virtual, p.Options))
	}
	convert := []string{"qemu-img", "convert", "-p", "-n", "-t", "none", "-T", "none", "-f", p.Format, "-O", p.ToFormat}
	if p.Bandwidth > 0 {
		convert = append(convert, "-r", strconv.FormatInt(p.Bandwidth*Mebibyte, 10))
	}
	compare := []string{"qemu-img", "compare", "-p", "-T", "none"}
	switch {
	case p.ToFormat != FormatRaw || room == virtual:
		compare = append(compare, "-f", p.Format, "-F", p.ToFormat, src, dst)
	case p.Chain != "":
		compare = append(compare, "-f", p.Format, "-F", p.ToFormat, src, Head(p.Destination, virtual))
	default:
		compare = append(compare, "--image-opts", imageOpts(p.Format, 0, driver, src), imageOpts(FormatRaw, virtual, driver, dst))
	}
	return append(steps, append(convert, src, dst), compare)
}

// CompareStep is the number of the step that compares.
func CompareStep(p CopyPlan) int {
	if p.ToFormat == FormatQcow2 {
		return 3
	}
	return 2
}

// imageOpts returns the argument for --image-opts, limited to size unless that is 0. Volume names contain no comma.
func imageOpts(format string, size int64, driver, path string) string {
	opts := "driver=" + format
	if size > 0 {
		opts += ",size=" + strconv.FormatInt(size, 10)
	}
	return opts + ",file.driver=" + driver + ",file.filename=" + path
}

func formatStep(device string, size int64, options []string) []string {
	argv := []string{"qemu-img", "create", "-q", "-f", FormatQcow2}
	for _, option := range options {
		if option != storage.OptionV2 { // without zero clusters, the copy would be fully allocated
			argv = append(argv, "-o", option)
		}
	}
	return append(argv, device, strconv.FormatInt(size, 10))
}

// FileSteps copy an idle volume to the temporary file of t.
func FileSteps(p CopyPlan, t hostfile.Target, key string) [][]string {
	to, cache := t.Part(key).Ref(), "writeback" // qemu-img flushes a file only with an explicit cache mode
	if t.OnNFS() {
		cache = "none" // with dirty pages, qemu-img cannot exit and close the volume while the server is down
	}
	convert := []string{"qemu-img", "convert", "-p", "-t", cache, "-T", "none", "-f", p.Format, "-O", p.ToFormat}
	if p.Bandwidth > 0 {
		convert = append(convert, "-r", strconv.FormatInt(p.Bandwidth*Mebibyte, 10))
	}
	return [][]string{
		append(convert, p.sourceName(), to),
		{"qemu-img", "compare", "-p", "-f", p.Format, "-F", p.ToFormat, p.sourceName(), to},
	}
}

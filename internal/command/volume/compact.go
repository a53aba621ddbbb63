package volume

import (
	"cmp"
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// volumeCompact compacts an idle volume. A job rewrites the image to a scratch volume and verifies it. Finish copies
// it back, so that the volume keeps its name and UUID, and then reduces the volume.
type volumeCompact struct{ deps.Deps }

// compactPlan is the stored plan.
type compactPlan struct {
	api.CompactArgs
	ID  model.VolumeID `json:"id"`
	Old int64          `json:"old"` // size of the volume before
	// Scratch is the size of the scratch volume, or 0 if there is no job. Note then gives the reason.
	Scratch int64  `json:"scratch,omitempty"`
	Note    string `json:"note,omitempty"`
	Live    bool   `json:"live,omitempty"` // see compactor
}

func (k volumeCompact) Place(ctx context.Context, a api.CompactArgs) (string, error) {
	return k.ReaderOf(ctx, a.Volume), nil
}

func (k volumeCompact) Plan(ctx context.Context, a api.CompactArgs) (command.Plan, error) {
	v, err := k.Engine.Lookup(ctx, a.Volume)
	if err != nil {
		return command.Plan{}, err
	}
	a.Volume = v.Name()
	p := compactPlan{CompactArgs: a, ID: v.ID, Old: v.Size}
	s, err := findScratch(ctx, k.Deps, v)
	if err == nil {
		err = k.Engine.Free(ctx, activation.Work{}, v, model.RoleWritable)
	}
	if err == nil && !s.pending {
		err = k.planRewrite(ctx, &p, v, s)
	}
	if err != nil {
		return command.Plan{}, err
	}
	return command.Plan{Targets: []command.Target{deps.VolumeTarget(v, false)}, Record: p, Backend: p.Scratch > 0}, nil
}

// compactable describes a volume that may become smaller than its disk.
func (k volumeCompact) compactable(ctx context.Context, v model.Volume, format string) (storage.Volume, error) {
	content, err := k.Describe(ctx, v, format, storage.Copy)
	use, device := content.Use(api.PartDevice, api.PartData)
	err = cmp.Or(deps.CheckCurrent(v), err, content.FormatErr, content.Incomplete)
	if err == nil {
		err = content.CheckLockable(k.Host)
	}
	switch {
	case err != nil:
	case v.Frozen():
		err = deps.Unsupported("%s is a layer that a snapshot has frozen; compact the guest's current volume instead", v.Name())
	case v.HasTag(model.TagShared):
		err = deps.Unsupported("%s is tagged %s and may be active on several hosts; run 'virtlvm volume template --undo %[1]s' first", v.Name(), model.TagShared)
	case content.Image.Format != deps.FormatQcow2:
		err = deps.Unsupported("%s is raw, and only qcow2 volumes can be compacted; convert it with 'virtlvm volume move --thin'", v.Name())
	case v.Format() == deps.FormatRaw:
		err = deps.Unsupported("%s is tagged as raw; correct its tag %s first", v.Name(), model.TagFormat)
	case device:
		err = deps.Unsupported("%s %s; only disks can be thin", v.Name(), storage.Describe(use))
	}
	return content, err
}

// obstacle returns why qemu-img cannot rewrite an image without loss, if it cannot.
func obstacle(v storage.Volume) string {
	_, backing := v.Use(api.PartBacking)
	switch h := v.Image.Header; {
	case v.Image.Encrypted():
		return "it is encrypted"
	case h.Snapshots > 0:
		return "it has internal snapshots"
	case backing || len(v.Overlays) > 0:
		return "it is a backing image"
	case !deps.Openable(v.Backing), (h.Backing == "") != (len(v.Backing) == 0):
		return "its backing chain does not consist of unencrypted volumes"
	}
	return ""
}

// planRewrite decides whether the image is rewritten. old is the scratch volume of an interrupted command.
func (k volumeCompact) planRewrite(ctx context.Context, p *compactPlan, v model.Volume, old scratch) error {
	content, err := k.compactable(ctx, v, p.Format)
	if err != nil {
		return err
	}
	extent, free, err := k.Engine.ExtentSize(ctx, v.VG)
	if err != nil {
		return err
	}
	need, err := k.Sizer().CopySize(ctx, deps.ThinSource{Volume: content})
	const bitmapShare = 1 << 15 // at a granularity of 4 KiB
	h := content.Image.Header
	need = deps.RoundUp(need+deps.Mebibyte+int64(h.Bitmaps)*(h.Size/bitmapShare+4*storage.ClusterSize(h.Options)), extent)
	why := obstacle(content)
	if why == "" && need > free+old.Size {
		why = fmt.Sprintf("that needs %s of free space in %s", api.FormatSize(need), v.VG)
	}
	if p.Scratch = need; why != "" {
		p.Scratch, p.Note = 0, "; space within the image was not reclaimed because "+why
	}
	return err
}

// acquire locks the planned volume.
func (k volumeCompact) acquire(ctx context.Context, w activation.Work, p compactPlan) (model.Volume, error) {
	return deps.AcquirePlanned(ctx, k.Engine, w, p.Volume, p.ID, model.RoleWritable)
}

func (k volumeCompact) Start(ctx context.Context, c command.Command, p compactPlan) error {
	w := activation.Work{Key: c.Key}
	v, err := k.acquire(ctx, w, p)
	if err != nil || p.Scratch == 0 {
		return err
	}
	if _, err := k.removeScratch(ctx, w, v); err != nil {
		return err
	}
	if !k.Holds(w, v) { // a removal releases all holds
		if v, err = k.acquire(ctx, w, p); err != nil {
			return err
		}
	}
	content, err := k.compactable(ctx, v, p.Format)
	if why := obstacle(content); err != nil || why != "" {
		return cmp.Or(err, deps.InUse("%s; repeat the command", why))
	}
	if err := k.AcquireLayers(ctx, w, content.Backing); err != nil {
		return err
	}
	to, err := k.Engine.Create(ctx, w, scratchName(v), p.Scratch, tagCompacts+v.LV)
	if err == nil {
		err = k.CreateTarget(ctx, content, deps.Device(to.Name()), deps.FormatQcow2, true)
	}
	if err != nil {
		return err
	}
	return deps.StartJob(ctx, k.Jobs, c.Key, "compact "+p.Volume, rewriteSteps(content, to, p.Bandwidth))
}

func rewriteSteps(v storage.Volume, to model.Volume, bandwidth int64) []job.Step {
	target := v.Image
	target.Path = deps.Device(to.Name())
	image := func(top storage.Layer) qemuimg.Image {
		return qemuimg.Image{Name: qemuimg.ChainName(top, v.Backing), Format: deps.FormatQcow2, Direct: true}
	}
	cp := qemuimg.Copy{From: image(v.Image), To: image(target), Empty: len(v.Backing) == 0, Bitmaps: v.Image.Header.Bitmaps > 0, Bandwidth: bandwidth}
	if !cp.Empty {
		cp.Backing = v.Backing[0].Path
	}
	return append(job.Steps("", step.SameStep(v.Volume, to)), job.CopySteps(cp, to.Size)...)
}

func (k volumeCompact) Status(ctx context.Context, c command.Command, p compactPlan) (command.Status, error) {
	if p.Scratch == 0 {
		return command.Status{Where: command.Ended}, nil
	}
	s, _ := deps.JobStatus(ctx, k.Jobs, c.Key)
	return s, nil
}

package kinds

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/activation"
	"virtlvm/internal/api"
	"virtlvm/internal/backend"
	"virtlvm/internal/command"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// volumeCopy is volume.copy: qemu-img in a job copies and compares, both volumes held by
// the command. A destination that it has made goes again if it fails; one that was there
// keeps its tag.
type volumeCopy struct{ Deps }

// copyPlan is what Plan keeps.
type copyPlan struct {
	api.CopyArgs
	SourceID model.VolumeID `json:"source_id"`
	// Existed is the destination where it was there before.
	Existed model.VolumeID `json:"existed,omitzero"`
	// Was are its tags when this was asked for. A host that has lost its state is asked again: then this very
	// command's may be among them.
	Was  []string `json:"was,omitempty"`
	Size int64    `json:"size"` // of the source, bytes
	// Tags say what image will be on the destination.
	Tags []string `json:"tags,omitempty"`
	// Flatten allows a backing chain to be merged into the copy; chain is then the source's chainName.
	Flatten bool   `json:"-"`
	chain   string `json:"-"`
}

func (p copyPlan) bytewise() bool { return p.Format == formatRaw && p.ToFormat == formatRaw }

func (p copyPlan) sourceName() string { return cmp.Or(p.chain, device(p.Source)) }

func (p copyPlan) makes() bool { return p.Existed == model.VolumeID{} }

const formatRaw, formatQcow2 = storage.Raw, storage.Qcow2

func checkFormat(format *string, otherwise string) error {
	switch *format {
	case "":
		*format = otherwise
	case formatRaw, formatQcow2:
	default:
		return badRequest("format %q is neither raw nor qcow2", *format)
	}
	return nil
}

// Plan implements kit.Command.
func (k volumeCopy) Plan(ctx context.Context, a api.CopyArgs) (command.Plan, error) {
	p := copyPlan{CopyArgs: a}
	if err := checkBandwidth(p.Bandwidth); err != nil {
		return command.Plan{}, err
	}
	src, err := k.Engine.Lookup(ctx, p.Source)
	if err != nil {
		return command.Plan{}, err
	}
	asIs := p.Format == "" && p.ToFormat == ""
	p.Source, p.SourceID, p.Size = src.Name(), src.ID, src.Size
	if err := k.readable(ctx, src, p.Shared); err != nil {
		return command.Plan{}, err
	}
	content, err := k.describeSource(ctx, &p, src, device(vgOf(strings.TrimPrefix(p.Destination, "/dev/"))))
	if err != nil {
		return command.Plan{}, err
	}
	dst, err := k.planDestination(ctx, &p, content, asIs)
	if err != nil {
		return command.Plan{}, err
	}
	rec, err := record(p)
	return command.Plan{Targets: []command.Target{volumeTarget(src, true), dst}, Record: rec, Backend: true}, err
}

// role of the source: exclusive, so that nobody writes it meanwhile, unless the operator
// says that others only read it.
func (p copyPlan) role() model.Role {
	if p.Shared {
		return model.RoleReadOnly
	}
	return model.RoleWritable
}

// readable is nil if the source can be copied now: no guest may write it.
func (d Deps) readable(ctx context.Context, src model.Volume, shared bool) error {
	if err := whole(src); err != nil {
		return err
	}
	for _, h := range d.Engine.HoldsOf(src.ID) {
		if model.IsGuest(h.Owner) && (!shared || h.Role != model.RoleReadOnly && h.Role != model.RoleBacking) {
			return inUse("%s is used on this host (%s) by %s as a %s disk; stop that guest first, or copy a running guest's disk with 'virtlvm volume snapshot'", src.Name(), d.Host, h.Subject(), h.Role)
		}
	}
	return d.Engine.Free(ctx, activation.Work{}, src, copyPlan{CopyArgs: api.CopyArgs{Shared: shared}}.role())
}

// planDestination checks the destination. asIs: nobody has said how the content is copied; it
// stays what the destination's guest expects.
func (k volumeCopy) planDestination(ctx context.Context, p *copyPlan, src storage.Volume, asIs bool) (command.Target, error) {
	dst, err := k.Engine.Lookup(ctx, p.Destination)
	switch {
	case isNotFound(err):
		return k.planNew(ctx, p)
	case err != nil:
		return command.Target{}, err
	case dst.ID == src.ID:
		return command.Target{}, badRequest("%s cannot be copied onto itself", src.Name())
	case !p.Overwrite:
		return command.Target{}, inUse("%s exists already; name another destination, or say --overwrite to lose what is on it", dst.Name())
	case dst.HasTag(model.TagShared):
		return command.Target{}, keptWhole(dst)
	}
	p.Destination, p.Existed, p.Was = dst.Name(), dst.ID, dst.Tags
	if err := k.Engine.Free(ctx, activation.Work{}, dst, model.RoleWritable); err != nil {
		return command.Target{}, err
	}
	old, err := k.overwritable(ctx, dst)
	if err == nil && asIs {
		err = keepFormat(p, src, old)
	}
	if err == nil && p.bytewise() && dst.Size < src.Size {
		err = tooSmall(dst, src.Size)
	}
	return volumeTarget(dst, false), cmp.Or(err, replaceable(*p, src, old))
}

// planNew checks a destination that is to be made. Its size is known where both are raw;
// for qcow2 it comes out of the image's header, which is read under the lock.
func (k volumeCopy) planNew(ctx context.Context, p *copyPlan) (command.Target, error) {
	vg, lv, err := splitName(p.Destination)
	if err != nil {
		return command.Target{}, err
	}
	p.Destination = vg + "/" + lv
	extent, free, err := k.Engine.ExtentSize(ctx, vg)
	if err != nil {
		return command.Target{}, err
	}
	if need := roundUp(p.Size, extent); p.bytewise() && need > free {
		return command.Target{}, noRoom(vg, need, free)
	}
	return plannedTarget(p.Destination), nil
}

func noRoom(vg string, need, free int64) error {
	return badRequest("volume group %s has too little room: %d bytes are needed and %d are free", vg, need, free)
}

func roundUp(n, unit int64) int64 {
	if unit <= 0 {
		return n
	}
	return (n + unit - 1) / unit * unit
}

// Start implements kit.Command.
func (k volumeCopy) Start(ctx context.Context, c command.Command, p copyPlan) error {
	w := activation.Work{Key: c.Key}
	src, err := k.Engine.Take(ctx, w, p.Source, p.role())
	if err != nil {
		return err
	}
	if src.ID != p.SourceID {
		return inUse("%s is another volume now than when it was asked for", p.Source)
	}
	if err := whole(src); err != nil { // it may have been written over until now
		return err
	}
	virtual, need, err := k.openSource(ctx, w, &p, src)
	if err != nil {
		return err
	}
	dst, err := k.destination(ctx, w, p, need)
	if err != nil {
		return err
	}
	return k.Jobs.Start(ctx, backend.Job{
		ID: c.Key, Description: fmt.Sprintf("virtlvm: copy %s to %s", p.Source, p.Destination),
		Steps: copySteps(p, virtual, dst.Size, hostDevice),
	})
}

// destination makes the destination or takes the one that is there, large enough, held,
// and tagged before anything is written.
func (k volumeCopy) destination(ctx context.Context, w activation.Work, p copyPlan, need int64) (model.Volume, error) {
	if p.makes() {
		vg, _, err := splitName(p.Destination)
		if err != nil {
			return model.Volume{}, err
		}
		extent, _, err := k.Engine.ExtentSize(ctx, vg)
		if err != nil {
			return model.Volume{}, err
		}
		return k.createCopy(ctx, w, p.Destination, p.ToFormat, need, extent)
	}
	dst, err := k.Engine.Take(ctx, w, p.Destination, model.RoleWritable)
	switch {
	case err != nil:
		return dst, err
	case dst.ID != p.Existed:
		return dst, inUse("%s is another volume now than when it was asked for", p.Destination)
	case dst.HasTag(model.TagShared):
		return dst, keptWhole(dst)
	case dst.Size < need:
		return dst, tooSmall(dst, need)
	}
	if _, err := k.overwritable(ctx, dst); err != nil { // nobody takes it any more
		return dst, err
	}
	// How far it was erased counts no more.
	var erased []string
	for _, tag := range dst.Tags {
		if strings.HasPrefix(tag, model.TagErased) {
			erased = append(erased, tag)
		}
	}
	return dst, k.Engine.Retag(ctx, w, dst, []string{model.TagIncomplete + w.Key}, erased)
}

// Look implements kit.Command.
func (k volumeCopy) Look(ctx context.Context, c command.Command, p copyPlan) (command.Sight, error) {
	s, r := lookAtJob(ctx, k.Jobs, c.Key)
	if s.Where != command.Running {
		return s, nil
	}
	s.Progress.Total, s.Progress.Phase = p.Size, "copying"
	if r.Step == compareStep(p) {
		s.Progress.Phase = "comparing"
	}
	out, _, err := k.Jobs.Output(c.Key)
	if err != nil {
		return s, nil //nolint:nilerr // the work goes on, only its progress is not known
	}
	s.Progress.Done = p.Size / 1000 * lastStep(out)
	return s, nil
}

// Cancel implements kit.Command.
func (k volumeCopy) Cancel(ctx context.Context, c command.Command, _ copyPlan) error {
	return k.Jobs.Stop(ctx, c.Key)
}

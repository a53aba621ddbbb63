package withvolumes

import (
	"cmp"
	"context"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/prereq"
)

// sees reports which of the source's images this host has.
func (r *receiver) sees(ctx context.Context, _ string, q prereq.Query) (seen []bool, _ error) {
	for _, n := range q.Needs {
		same, err := migrate.Prerequisites(r.Deps).Sees(ctx, n)
		if same && n.Type == prereq.Image && !n.File.Block && n.File.Modified == 0 {
			same, err = r.openElsewhere(ctx, n.Name)
		}
		if err != nil {
			return nil, err
		}
		seen = append(seen, same)
	}
	return seen, nil
}

// openElsewhere reports whether QEMU's lock is visible on a file that a guest is writing. Its modification time cannot
// be compared, and a replicated file system has the same inode numbers.
func (r *receiver) openElsewhere(ctx context.Context, path string) (bool, error) {
	f, err := r.Files.Stat(ctx, path)
	if err != nil {
		return false, deps.BadRequest("%v", err)
	}
	if err = r.Files.Unlocked(ctx, f); deps.Retryable(ctx, err) {
		return false, err
	}
	return err != nil, nil
}

// place checks that the copies can be created, and completes their descriptions. It changes nothing.
func (r *receiver) place(ctx context.Context, _ string, q placement) ([]replica, error) {
	place := r.placeFiles
	if q.VG != "" {
		place = r.placeVolumes
	}
	if err := place(command.WithRoot(ctx, q.ByRoot), q); err != nil {
		return nil, err
	}
	defined, err := r.Definitions()
	for _, dom := range defined {
		for _, c := range q.Copies {
			if !c.Template && refersTo(dom, c) {
				return nil, deps.InUse("the definition of guest %s already refers to %s and could start from the incomplete copy; undefine it on %s, or specify another destination", dom.Name, c.name(), r.Host)
			}
		}
	}
	return q.Copies, err
}

func (r *receiver) placeVolumes(ctx context.Context, q placement) error {
	extent, free, err := r.Engine.ExtentSize(ctx, q.VG)
	if err != nil {
		return err
	}
	var need int64
	for i := range q.Copies {
		c := &q.Copies[i]
		if err := r.placeVolume(ctx, c, extent); err != nil {
			return err
		}
		need += c.Space
	}
	if need > free {
		return r.Sizer().NoRoom(ctx, q.VG, need, free)
	}
	return nil
}

func (r *receiver) placeVolume(ctx context.Context, c *replica, extent int64) error {
	switch v, err := r.Engine.Lookup(ctx, c.Volume); {
	case err == nil && c.Template && v.Template():
		reuse(c, v.Size)
		return deps.CheckCurrent(v)
	case err == nil:
		return cmp.Or(deps.CheckComplete(v), deps.Taken(v, "specify another volume group"))
	case !deps.IsNotFound(err):
		return err
	}
	if deps.IsThin(c.Tags) && !c.Template {
		var err error
		c.Length = deps.RoundUp(c.Space, chunkSize)
		c.Space, err = r.Sizer().ThinSize(ctx, deps.VGOf(c.Volume), model.Volume{Tags: c.Tags}.TaggedSize(), c.Length)
		return err
	}
	c.Space = deps.RoundUp(c.Space, extent)
	c.Length = min(c.Space, deps.RoundUp(c.Size, chunkSize)) // a qcow2 file can end within its last cluster
	if c.Template || c.Format == deps.FormatRaw {
		c.Length = c.Space
	}
	if c.Mirrored && c.growth() > 0 {
		return deps.BadRequest("QEMU needs a destination of the same size, but %s would be %d bytes larger to fill its last extent; extend the disk by that amount with 'virsh blockresize', or shut down the guest", c.Volume, c.growth())
	}
	return nil
}

func (r *receiver) placeFiles(ctx context.Context, q placement) error {
	if len(q.Copies) == 0 { // still report a mistyped directory
		_, err := r.UserFiles().PlanFile(ctx, filepath.Join(q.Dir, ".virtlvm"), 0, true)
		return err
	}
	var need int64
	for i := range q.Copies {
		c := &q.Copies[i]
		t, err := r.UserFiles().PlanFile(ctx, c.File.Path, need+c.Space, true)
		if c.Template && api.KindOf(err) == api.KindInUse {
			var f hostfile.File
			f, err = r.UserFiles().SourceFile(ctx, c.File.Path)
			t.Path = f.Path
			reuse(c, f.Size)
		}
		if err != nil {
			return err
		}
		c.File, need = t, need+c.Space
	}
	return nil
}

// reuse plans the comparison with an existing template. A guest sees all of a raw one.
func reuse(r *replica, size int64) {
	if r.Exists, r.Space = true, 0; r.Format == deps.FormatRaw {
		r.Length = max(r.Size, size)
	}
}

// growth is the number of bytes that a raw disk gains on a volume.
func (r replica) growth() int64 {
	if r.Volume == "" || r.Format != deps.FormatRaw {
		return 0
	}
	return r.Space - r.Size
}

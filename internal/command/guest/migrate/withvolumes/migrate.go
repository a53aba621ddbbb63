// Package withvolumes moves a guest to another host together with the images that the host cannot access.
//
// The source first sends everything that does not change over the peer connection: templates, the disks of a stopped
// guest, and empty images for those of a running guest. An ordinary migration with the new paths follows, in which
// QEMU fills the empty images. The copies remain marked as incomplete until the source no longer has the guest.
package withvolumes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// Mover implements guest.move for a destination host with a volume group or directory.
type Mover struct {
	deps.Deps
	Rules Rules
}

// Rules are those of a move within a host, which a migration follows too.
type Rules interface {
	// Destination names the volume or file for an image, avoiding the taken names if possible. The name of a
	// template does not depend on the guest, so that the next guest finds it.
	Destination(a api.GuestMoveArgs, disk string, src storage.Volume, template bool, taken []string) string
	// FileUses lists the guests that depend on a file. The error says why the list may be incomplete.
	FileUses(ctx context.Context, f hostfile.File, written bool) ([]api.VolumeUse, error)
	// SupersedeFile renames a source and returns its new path.
	SupersedeFile(ctx context.Context, f hostfile.File, key string) (string, error)
}

// Plan is the stored plan.
type Plan struct {
	migrate.MigrationPlan
	Images []image `json:"images,omitempty"` // templates first
	// Shared lists the disks that are handed over.
	Shared []string `json:"shared,omitempty"`
}

// image is one layer of a disk that is copied.
type image struct {
	Disk  string        `json:"disk"` // target device
	Layer storage.Layer `json:"layer"`
	// Below is the backing image, if any, at its path on the destination.
	Below []storage.Layer `json:"below,omitempty"`
	// The source is either a managed volume or a file or other device.
	ID   model.VolumeID `json:"id,omitzero"`
	File hostfile.File  `json:"file,omitzero"`
	Copy replica        `json:"copy"`
	// Guarded is set if the source is tagged as leaving before the migration, because the guest can run on the copy before the commit.
	Guarded bool `json:"guarded,omitempty"`
}

func (im image) managed() bool { return im.ID != model.VolumeID{} }

func (im image) name() string { return cmp.Or(im.Layer.Volume, im.Layer.Path) }

// disks returns the images that the guest writes.
func (p Plan) disks() []image {
	return slices.DeleteFunc(slices.Clone(p.Images), func(im image) bool { return im.Copy.Template })
}

// newPath returns the path of an image's copy, or "" if it is not copied.
func (p Plan) newPath(path string) string {
	for _, im := range p.Images {
		if im.Layer.Path == path {
			return im.Copy.path()
		}
	}
	return ""
}

func (k Mover) migration() migrate.Migration { return migrate.Migration{Deps: k.Deps} }

// Start acquires the sources and builds the empty images. Tend does the rest.
func (k Mover) Start(ctx context.Context, c command.Command, p Plan) error {
	w := k.workspace(c)
	if err := os.MkdirAll(string(w), 0o700); err != nil {
		return err
	}
	for i, im := range p.Images {
		var err error
		switch {
		case im.Copy.Mirrored:
			err = k.createEmpty(ctx, im, w.emptyImage(i))
		case im.managed():
			err = k.acquire(ctx, c, im)
		case im.File.Device == 0 && p.Offline: // padding would hide a truncation
			err = imagefile.Image{File: im.File, Format: im.Layer.Format}.Check(ctx, k.Files)
		}
		if err != nil {
			return err
		}
	}
	return w.save(checkpoint{})
}

func (k Mover) createEmpty(ctx context.Context, im image, path string) error {
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return k.CreateTarget(ctx, storage.Volume{Image: im.Layer, Backing: im.Below}, path, im.Layer.Format, true)
}

func (k Mover) acquire(ctx context.Context, c command.Command, im image) error {
	role := model.RoleWritable
	if im.Copy.Template {
		role = model.RoleBacking
	}
	v, err := k.Engine.Acquire(ctx, activation.Work{Key: c.Key}, im.Layer.Volume, role)
	if err == nil && (v.Size != im.Copy.Size || im.Copy.Length < v.Size && k.Sizer().ImageEnd(ctx, v) > im.Copy.Length) {
		return deps.InUse("%s was resized or written after the command was submitted; repeat the command", v.Name())
	}
	if err != nil {
		return err
	}
	return cmp.Or(deps.Unreplaced(v, im.ID), deps.CheckCurrent(v))
}

// launched reports whether the migration's job may have been started.
func (k Mover) launched(ctx context.Context, c command.Command) bool {
	r, err := k.Jobs.Status(ctx, c.Key)
	return err != nil || r.Why != job.Missing
}

// Status implements deps.Command.
func (k Mover) Status(ctx context.Context, c command.Command, p Plan) (command.Status, error) {
	if k.launched(ctx, c) {
		return k.migration().Status(ctx, c, p.MigrationPlan)
	}
	at, found := k.workspace(c).load()
	if !found || at.Failure != "" || c.Cancelled != "" {
		return command.Status{Where: command.Gone}, nil
	}
	s := command.Status{Where: command.Running, Busy: at.Silent.IsZero(), Progress: model.Progress{Phase: "copying"}}
	for i, im := range p.Images {
		if im.Copy.Mirrored {
			continue
		}
		s.Progress.Total += im.Copy.Length
		if i < at.Image {
			s.Progress.Done += im.Copy.Length
		} else if i == at.Image {
			s.Progress.Done += at.Offset
		}
	}
	return s, nil
}

// Advance takes a running command one step further: it sends a part of an image, starts the migration, or checks that
// the destination still responds.
func (k Mover) Advance(ctx context.Context, c command.Command, p Plan) (err error) {
	w := k.workspace(c)
	at, _ := w.load()
	before, launched := at, k.launched(ctx, c)
	switch {
	case launched:
		if err := k.migration().Converge(ctx, c, p.MigrationPlan); err != nil {
			k.Log.Warn("cannot adjust a migration", "guest", p.Guest, "err", err)
		}
		if err = k.probe(ctx, c, p); err == nil {
			// The next step retries, and QEMU fails the migration if a copy fills up.
			tolerate.Log(ctx, "extend the copies of a migration", k.growCopies(ctx, c, p))
		}
	case at.Image < len(p.Images):
		err = k.send(ctx, c, p, &at)
	default:
		err = k.launch(ctx, c, p)
	}
	if ctx.Err() != nil {
		return nil //nolint:nilerr // the next daemon repeats the step
	}
	if at.exhausted(ctx, err, k.Now()) {
		at.Failure = err.Error()
	}
	if at == before {
		return nil
	}
	if launched && at.Failure != "" { // libvirt would wait for TCP to time out
		return errors.Join(w.save(at), k.Jobs.Stop(ctx, c.Key))
	}
	if err := w.save(at); err != nil { // without a checkpoint, the command fails
		return errors.Join(err, os.Remove(w.checkpoint()))
	}
	return nil
}

// probe fails if the destination is unreachable.
func (k Mover) probe(ctx context.Context, c command.Command, p Plan) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := callUsage.Send(ctx, k.Peers, p.To, request{Key: c.Key}); deps.Retryable(ctx, err) {
		return err
	}
	return nil
}

// Result implements deps.Command.
func (Mover) Result(_ context.Context, _ command.Command, p Plan) any { return p.result(nil) }

// result adds the disks to the answer of the migration, which is optional.
func (p Plan) result(migration json.RawMessage) api.MoveResult {
	r := api.MoveResult{Guest: p.Guest, Host: p.To}
	_ = json.Unmarshal(migration, &r) //nolint:errcheck // only the statistics depend on it
	for _, im := range p.disks() {
		r.Disks = append(r.Disks, api.MovedDisk{From: im.name(), To: im.Copy.name(), Target: im.Disk, Format: im.Layer.Format})
	}
	return r
}

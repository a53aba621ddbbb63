package dest

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
)

// File is a new file. It has a temporary name, unique to its command, until it is committed.
type File struct {
	deps.Deps
	Key    string
	Target hostfile.Target
}

func (d File) String() string { return d.Target.Path }

// Create implements Dest. The file is empty; the copy writes the image.
func (d File) Create(ctx context.Context, _ Spec) (Target, error) {
	part := d.Target.Part(d.Key)
	// With dirty pages, qemu-img could not exit and close its source while an NFS server is down.
	image := qemuimg.Image{Name: part.Ref(), Direct: d.Target.OnNFS()}
	return Target{File: part, image: image}, d.Files.Create(ctx, d.Target, d.Key, 0, nil)
}

// State implements Dest. Only the command's own host is known to have the directory.
func (File) State(context.Context) (State, model.Volume, error) { return Unknown, model.Volume{}, nil }

// Commit implements Dest. It releases the command's holds first: they must not last while a file server is down.
func (d File) Commit(ctx context.Context) (lost string, err error) {
	err = d.Engine.ReleaseHolds(ctx, d.Key)
	if err != nil && api.KindOf(err) != api.KindInUse { // the engine deactivates an open volume later
		return "", err
	}
	err = d.Files.Commit(ctx, d.Target, d.Key)
	if err != nil && !kind.IsOutcomeOpen(ctx, err) {
		return err.Error(), nil
	}
	return "", err
}

// Discard implements Dest. It never fails, because waiting for a file server would keep the command's volumes locked.
func (d File) Discard(ctx context.Context) (note api.Text, err error) {
	if err := d.Files.Discard(ctx, d.Target, d.Key); err != nil {
		return api.Textf("the incomplete copy %s may remain: %v", d.Target.Part(d.Key).Path, err), nil
	}
	return api.Text{}, nil
}

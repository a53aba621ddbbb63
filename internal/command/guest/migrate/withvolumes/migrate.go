// Package withvolumes migrates a guest to another host together with the images that the host cannot access. It is the part
// of the command guest.move for --to-host with --to-vg or --to-dir, and leaves the migration itself to package migrate.
//
// The source first sends everything that does not change over the peer connection: templates, the disks of a stopped
// guest, and empty images for those of a running guest. An ordinary migration with the new paths follows, in which
// QEMU fills the empty images. The copies remain marked as incomplete until the source no longer has the guest.
//
// The type Mover describes the protocol, and recover.go what another host does if the source fails.
package withvolumes

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest/migrate"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
)

// Mover implements guest.move for a destination host with a volume group or directory. It runs on the source host.
// A "source" is also an image that is copied, and its "copy" is the volume or file on the destination.
//
// Steps:
//
//  1. Start acquires the source volumes that this host sends itself, and builds an empty image for each disk that QEMU
//     will fill.
//  2. advance sends the images a part at a time (send.go), and notes its progress in a checkpoint. The destination reads
//     every chunk back. A template is complete once it has been sent; the copy of a disk remains marked as incomplete.
//  3. advance checks the sources again, announces a live migration to the destination, and tags the guarded sources as
//     superseded and leaving (sources.go). It then starts the migration with the paths of the copies (launch.go).
//  4. While the job runs, advance checks that the destination responds, and extends the copies that QEMU fills.
//  5. Finish determines whether the guest has arrived with the copies (finish.go).
//  6. If it has, commit removes any definition that is left here, retires the sources, has the destination mark the
//     copies as complete, and removes the command's key from the sources. If it has not, rollBack has the destination
//     discard the copies, and then makes the sources usable again.
//
// Commit point: the guest's arrival with the copies. That is libvirt's switchover for a running guest, and the removal
// of the source's definition for a stopped one. The first source that is retired records the decision, and rollBack then
// commits instead. If the guest may have used both sets of disks, neither is removed, and the administrator chooses.
//
// After a crash: a restarted daemon on the source continues at its checkpoint or with the running job, and repeats steps
// 5 and 6. Without a checkpoint or a job, the command fails and is rolled back. The destination keeps no record, and
// the source repeats its requests. After a silence longer than patience, the command fails and names the copies that
// remain there, unless the guest may have arrived.
//
// If the source host fails before step 3, the sources are unchanged and the guest can start from them. From step 3 on,
// no host starts it from a guarded source until Recover or the returning source has decided. A source that is not guarded,
// such as a file, lacks this protection. Only the source removes the copies of a failed migration.
type Mover struct {
	deps.Deps
	Rules Rules
}

// Rules are those of a move within a host, which a migration follows too.
type Rules interface {
	// Destination names the volume or file for an image, avoiding the taken names if possible. The name of a
	// template does not depend on the guest, so that the next guest finds it.
	Destination(args api.GuestMoveArgs, disk string, source storage.Volume, template bool, taken []string) string
	// FileUses lists the guests that depend on a file. The error says why the list may be incomplete.
	FileUses(ctx context.Context, file hostfile.File, written bool) ([]api.VolumeUse, error)
	// SupersedeFile renames a source and returns its new path.
	SupersedeFile(ctx context.Context, file hostfile.File, key string) (string, error)
	// IsSuperseded reports whether a source has the name that SupersedeFile gives it.
	IsSuperseded(ctx context.Context, file hostfile.File, key string) (bool, error)
}

// Plan is the stored plan.
type Plan struct {
	migrate.MigrationPlan
	Images []image `json:"images,omitempty"` // templates first
	// Shared lists the disks that both hosts can access. They are handed over instead of copied.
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

// managed reports whether the source is a managed volume.
func (img image) managed() bool { return img.ID != model.VolumeID{} }

// name returns the name of the source volume, or else the path of the source.
func (img image) name() string { return cmp.Or(img.Layer.Volume, img.Layer.Path) }

// disks returns the images that the guest writes.
func (p Plan) disks() []image {
	return slices.DeleteFunc(slices.Clone(p.Images), func(img image) bool { return img.Copy.Template })
}

// templates returns the images that the guest only reads.
func (p Plan) templates() []image {
	return slices.DeleteFunc(slices.Clone(p.Images), func(img image) bool { return !img.Copy.Template })
}

// newPath returns the path of an image's copy, or "" if it is not copied.
func (p Plan) newPath(path string) string {
	for _, img := range p.Images {
		if img.Layer.Path == path {
			return img.Copy.path()
		}
	}
	return ""
}

func (k Mover) migration() migrate.Migration { return migrate.Migration{Deps: k.Deps} }

func (k Mover) protocol(plan Plan) migrate.Protocol {
	return k.migration().Protocol(plan.MigrationPlan)
}

type moveRun = kind.Run[Plan]

// Work returns the work of the command.
func (k Mover) Work() kind.Work[Plan] {
	return kind.Work[Plan]{
		Start: func(ctx context.Context, r *moveRun) error { return k.start(ctx, r.Command, r.Plan) },
		Status: func(ctx context.Context, r *moveRun) (command.Status, error) {
			return k.status(ctx, r.Command, r.Plan), nil
		},
		WhileRunning: func(ctx context.Context, r *moveRun) error { return k.advance(ctx, r.Command, r.Plan) },
		Finish:       k.finish,
		Cancel: func(ctx context.Context, r *moveRun) error {
			return k.migration().BeginAbort(ctx, r.Command, r.Plan.MigrationPlan)
		},
	}
}

// start acquires the sources and builds the empty images. advance does the rest.
func (k Mover) start(ctx context.Context, cmd command.Command, plan Plan) error {
	workspace := k.workspace(cmd)
	if err := os.MkdirAll(string(workspace), 0o700); err != nil {
		return err
	}

	for i, img := range plan.Images {
		isRegularFile := img.File.Device == 0
		var err error
		switch {
		case img.Copy.Mirrored:
			err = k.createEmpty(ctx, img, workspace.emptyImage(i))
		case img.managed():
			err = k.acquire(ctx, cmd, img)
		case isRegularFile && plan.Offline: // padding would hide a truncation
			err = imagefile.Image{File: img.File, Format: img.Layer.Format}.Check(ctx, k.Files)
		}
		if err != nil {
			return err
		}
	}

	// Status takes the first checkpoint as proof that Start has succeeded.
	return workspace.save(checkpoint{})
}

// createEmpty builds, at a local path, the image that QEMU will fill on the destination.
func (k Mover) createEmpty(ctx context.Context, img image, path string) error {
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return k.Destinations().CreateTarget(ctx, storage.Volume{Image: img.Layer, Backing: img.Below}, path, img.Layer.Format, true)
}

// acquire locks a source volume for the command, and checks that it is still the one that was planned.
func (k Mover) acquire(ctx context.Context, cmd command.Command, img image) error {
	role := model.RoleWritable
	if img.Copy.Template {
		role = model.RoleBacking
	}
	volume, err := k.Engine.Acquire(ctx, activation.Owner{Key: cmd.Key}, img.Layer.Volume, role)
	if err != nil {
		return err
	}

	if volume.Size != img.Copy.Size || k.endsBeyond(ctx, volume, img.Copy.Length) {
		return refuse.InUse("%s was resized or written after the command was submitted; repeat the command", volume.Name())
	}
	if err := managedlv.Unreplaced(volume, img.ID); err != nil {
		return err
	}
	return managedlv.CheckCurrent(volume)
}

// endsBeyond reports whether the image on a volume is longer than length bytes.
func (k Mover) endsBeyond(ctx context.Context, volume model.Volume, length int64) bool {
	return length < volume.Size && k.Sizer().ImageEnd(ctx, volume) > length
}

// launched reports whether the migration's job may have been started.
func (k Mover) launched(ctx context.Context, cmd command.Command) bool {
	report, err := k.Jobs.Status(ctx, cmd.Key)
	return err != nil || report.Why != job.Missing
}

// status reports the transfer of the images, and then the migration.
func (k Mover) status(ctx context.Context, cmd command.Command, plan Plan) command.Status {
	if k.launched(ctx, cmd) {
		return k.protocol(plan).Status(ctx, cmd, plan.MigrationPlan)
	}

	progress, found := k.workspace(cmd).load()
	hasFailed := !found || progress.Failure != ""
	if hasFailed || cmd.Cancelled != "" {
		return command.Status{State: command.Gone}
	}
	return command.Status{State: command.Running, Busy: progress.Silent.IsZero(), Progress: plan.copyProgress(progress)}
}

// copyProgress counts the bytes of the images that this host sends, without the empty ones.
func (p Plan) copyProgress(reached checkpoint) model.Progress {
	progress := model.Progress{Phase: "copying"}
	for i, img := range p.Images {
		if img.Copy.Mirrored {
			continue
		}
		progress.Total += img.Copy.Length
		if i < reached.Image {
			progress.Done += img.Copy.Length
		} else if i == reached.Image {
			progress.Done += reached.Offset
		}
	}
	return progress
}

// advance takes a running command one step further: it sends a part of an image, starts the migration, or checks that
// the destination still responds. The error of such a step goes into the checkpoint, where Status and Finish find it.
func (k Mover) advance(ctx context.Context, cmd command.Command, plan Plan) error {
	workspace := k.workspace(cmd)
	progress, _ := workspace.load()
	before := progress
	launched := k.launched(ctx, cmd)
	if launched && (cmd.Cancelled != "" || progress.Failure != "") {
		return k.migration().Abort(ctx, cmd, plan.MigrationPlan)
	}

	var stepErr error
	switch {
	case launched:
		stepErr = k.tendMigration(ctx, cmd, plan)
	case progress.Image < len(plan.Images):
		stepErr = k.send(ctx, cmd, plan, &progress)
	default:
		stepErr = k.launch(ctx, cmd, plan)
	}
	if ctx.Err() != nil {
		return nil //nolint:nilerr // the next daemon repeats the step
	}

	failedForGood := progress.recordAttempt(ctx, stepErr, k.Now())
	if failedForGood {
		progress.Failure = stepErr.Error()
	}
	if progress == before {
		return nil
	}

	saveErr := workspace.save(progress)
	if launched && progress.Failure != "" { // libvirt would wait for TCP to time out
		return errors.Join(saveErr, k.migration().Abort(ctx, cmd, plan.MigrationPlan))
	}
	if saveErr != nil { // without a checkpoint, the command fails
		return errors.Join(saveErr, os.Remove(workspace.checkpoint()))
	}
	return nil
}

// tendMigration looks after the running job. It fails only if the destination is unreachable.
func (k Mover) tendMigration(ctx context.Context, cmd command.Command, plan Plan) error {
	if err := k.migration().Converge(ctx, cmd, plan.MigrationPlan); err != nil {
		k.Log.Warn("cannot adjust a migration", "guest", plan.Guest, "err", err)
	}
	if err := k.probe(ctx, cmd, plan); err != nil {
		return err
	}
	// The next step retries, and QEMU fails the migration if a copy fills up.
	tolerate.Log(ctx, "extend the copies of a migration", k.growCopies(ctx, cmd, plan))
	return nil
}

// probe fails if the destination is unreachable.
func (k Mover) probe(ctx context.Context, cmd command.Command, plan Plan) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	err := callUsage.Send(ctx, k.Peers, plan.To, request{Key: cmd.Key})
	if kind.IsTransient(ctx, err) {
		return err
	}
	return nil // even a refusal is a response
}

// ResultWith adds the disks to the result of the migration.
func (p Plan) ResultWith(migration api.MoveResult) api.MoveResult {
	result := migration
	for _, img := range p.disks() {
		result.Disks = append(result.Disks, api.MovedDisk{From: img.name(), To: img.Copy.name(), Target: img.Disk, Format: img.Layer.Format})
	}
	return result
}

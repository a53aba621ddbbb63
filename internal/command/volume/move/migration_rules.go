package move

import (
	"context"
	"fmt"
	"path/filepath"

	"virtlvm/internal/api"
	"virtlvm/internal/command/guest/migrate/withvolumes"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
)

// withVolumes returns the migration that also copies disks.
func (k mover) withVolumes() withvolumes.Mover {
	return withvolumes.Mover{Deps: k.Deps, Rules: diskRules{k}}
}

// diskRules implements withvolumes.Rules, so that a migration names its copies and treats files like any other move.
type diskRules struct{ mover }

// Destination returns the volume or file for the copy of an image. taken are the destinations of the other images.
func (diskRules) Destination(args api.GuestMoveArgs, target string, src storage.Volume, template bool, taken []string) string {
	user := diskUser{Guest: args.Guest, Target: target}
	if template {
		// The fallback name of a template is image-NAME, in place of GUEST-TARGET.
		name := imageExtension.ReplaceAllString(filepath.Base(src.Name()), "")
		user = diskUser{Guest: "image", Target: fmt.Sprintf("%.48s", name)}
	}

	var plan movePlan
	for _, name := range taken {
		plan.Disks = append(plan.Disks, moveDisk{Dest: name})
	}
	disk := moveDisk{Volume: src.Name(), Format: src.Image.Format, ToFormat: src.Image.Format, Users: []diskUser{user}}
	return destination{vg: args.ToVG, dir: args.ToDir}.nameFor(plan, disk)
}

// FileUses lists the guests on all live hosts that depend on a file.
func (r diskRules) FileUses(ctx context.Context, file hostfile.File, written bool) ([]api.VolumeUse, error) {
	return r.fileUses(ctx, file, written)
}

// SupersedeFile renames a source file, and returns its new path.
func (r diskRules) SupersedeFile(ctx context.Context, file hostfile.File, key string) (string, error) {
	return file.Path + suffixSuperseded + key, r.sourceFile(key, moveDisk{File: file}).supersede(ctx)
}

// IsSuperseded reports whether a source file has the name that SupersedeFile gives it.
func (r diskRules) IsSuperseded(ctx context.Context, file hostfile.File, key string) (bool, error) {
	state, err := r.sourceFile(key, moveDisk{File: file}).state(ctx)
	return state.superseded, err
}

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

// diskRules implements withvolumes.Rules.
type diskRules struct{ mover }

func (diskRules) Destination(args api.GuestMoveArgs, disk string, src storage.Volume, template bool, taken []string) string {
	if template { // in place of GUEST-TARGET
		args.Guest, disk = "image", fmt.Sprintf("%.48s", imageExtension.ReplaceAllString(filepath.Base(src.Name()), ""))
	}
	var plan movePlan
	for _, name := range taken {
		plan.Disks = append(plan.Disks, moveDisk{Dest: name})
	}
	return destination{vg: args.ToVG, dir: args.ToDir}.nameFor(plan, moveDisk{
		Volume: src.Name(), Format: src.Image.Format, ToFormat: src.Image.Format, Users: []diskUser{{Guest: args.Guest, Target: disk}},
	})
}

func (r diskRules) FileUses(ctx context.Context, f hostfile.File, written bool) ([]api.VolumeUse, error) {
	return r.fileUses(ctx, f, written)
}

func (r diskRules) SupersedeFile(ctx context.Context, f hostfile.File, key string) (string, error) {
	return f.Path + suffixSuperseded + key, r.sourceFile(key, moveDisk{File: f}).supersede(ctx)
}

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

func (diskRules) Destination(a api.GuestMoveArgs, disk string, src storage.Volume, template bool, taken []string) string {
	if template { // in place of GUEST-TARGET
		a.Guest, disk = "image", fmt.Sprintf("%.48s", imageExtension.ReplaceAllString(filepath.Base(src.Name()), ""))
	}
	var p movePlan
	for _, name := range taken {
		p.Disks = append(p.Disks, moveDisk{Dest: name})
	}
	return destination{vg: a.ToVG, dir: a.ToDir}.of(p, moveDisk{
		Volume: src.Name(), Format: src.Image.Format, ToFormat: src.Image.Format, Users: []diskUser{{Guest: a.Guest, Target: disk}},
	})
}

func (r diskRules) FileUses(ctx context.Context, f hostfile.File, written bool) ([]api.VolumeUse, error) {
	return r.fileUses(ctx, f, written)
}

func (r diskRules) SupersedeFile(ctx context.Context, f hostfile.File, key string) (string, error) {
	return f.Path + suffixSuperseded + key, r.sourceFile(key, moveDisk{File: f}).supersede(ctx)
}

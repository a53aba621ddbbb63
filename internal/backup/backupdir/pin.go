package backupdir

import (
	"context"
	"path/filepath"
	"regexp"

	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/hostfile"
)

// Pin is an empty file that keeps Prune from changing a backup, because a volume has it as its backing chain.
type Pin struct {
	ID     string         `json:"id"`
	Volume model.VolumeID `json:"volume"`
}

var pinName = regexp.MustCompile(`^([^.]+)\.([^.]+)\.([^.]+)\.pin$`)

func (p Pin) name() string { return p.ID + "." + p.Volume.VG + "." + p.Volume.LV + ".pin" }

// Pin protects a backup. The caller shares the directory, and checks the backup afterwards.
func (r Repo) Pin(ctx context.Context, p Pin) error {
	if _, err := r.FS.CreateFile(ctx, hostfile.Target{Path: r.path(p.name())}, nil); err != nil {
		return err
	}
	return r.FS.SyncDirectory(ctx, r.Path)
}

// Unpin undoes Pin.
func (r Repo) Unpin(ctx context.Context, p Pin) error { return r.remove(ctx, p.name()) }

// Pins lists the pins of all backups.
func (r Repo) Pins(ctx context.Context) (all []Pin, _ error) {
	entries, err := r.FS.List(ctx, r.Path)
	for _, e := range entries {
		if m := pinName.FindStringSubmatch(e.Name()); m != nil && validID(m[1]) {
			all = append(all, Pin{m[1], model.VolumeID{VG: m[2], LV: m[3]}})
		}
	}
	return all, err
}

// IDOf returns the backup that a file belongs to, or "".
func IDOf(path string) string { return idOf(filepath.Base(path)) }

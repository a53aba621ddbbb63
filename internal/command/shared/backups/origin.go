package backups

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/inventory"
)

// Origin tells which restore has created the volumes of a guest. It is zero if none is known.
type Origin struct {
	Backup string
	At     time.Time
	// Recovered means that the cluster lacked the guest until then.
	Recovered bool
}

// OriginOf returns the latest origin among some images of a guest.
func OriginOf(ctx context.Context, d deps.Deps, images []string) (latest Origin, _ error) {
	for _, name := range images {
		if !strings.Contains(name, "/") || filepath.IsAbs(name) {
			continue
		}
		v, err := d.Engine.Lookup(ctx, name)
		if err != nil && !inventory.IsGone(err) && api.KindOf(err) != api.KindOutOfScope {
			return Origin{}, err
		}
		if o := originOf(v); o.At.After(latest.At) {
			latest = o
		}
	}
	return latest, nil
}

func originOf(v model.Volume) Origin {
	value, recovered := v.HasTagOf(model.TagRecovered)
	if !recovered {
		value, _ = v.HasTagOf(model.TagRestored)
	}
	id, at, _ := strings.Cut(value, "/")
	nanoseconds, err := strconv.ParseInt(at, 10, 64)
	if err != nil || backupdir.IDOf(backupdir.ManifestName(id)) != id {
		return Origin{}
	}
	return Origin{Backup: id, At: time.Unix(0, nanoseconds), Recovered: recovered}
}

package backupdir

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
)

// Owned is a directory with the identity in its latest readable manifest. That is empty if it has none.
type Owned struct {
	Repo
	Guest, UUID string
	// Original is set unless the directory was copied or renamed since that backup.
	Original bool
}

// Owner identifies the guest whose backups a directory contains. It fails only if the storage does not respond.
func (r Repo) Owner(ctx context.Context) (Owned, error) {
	ids, err := r.IDs(ctx)
	for _, id := range slices.Backward(ids) {
		var m Manifest
		if m, err = r.Load(ctx, id); err == nil {
			return Owned{r, m.Guest, m.UUID, filepath.Base(r.Path) == cmp.Or(m.Directory, GuestDir(m.Guest))}, nil
		} else if api.KindOf(err) == api.KindUnknown {
			break
		}
	}
	if api.KindOf(err) != api.KindUnknown {
		err = ctx.Err()
	}
	return Owned{Repo: r}, err
}

// NamesakeDir returns the subdirectory of a guest whose GuestDir has the backups of an earlier guest with that name.
func NamesakeDir(guest, uuid string) string { return GuestDir(guest + "." + uuid) }

// Answers reports whether a request for a name or UUID can mean the backups of a guest, wherever they are stored. name is
// that in its latest readable manifest, and directory the one under which they were first stored.
func Answers(request, directory, name, uuid string) bool {
	return directory == GuestDir(request) || name == request || uuid == request
}

// Answers applies the function of that name. A copy of a directory answers only to its own name.
func (o Owned) Answers(request string) bool {
	if !o.Original {
		return Answers(request, filepath.Base(o.Path), "", "")
	}
	return Answers(request, filepath.Base(o.Path), o.Guest, o.UUID)
}

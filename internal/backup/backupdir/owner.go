package backupdir

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"

	"virtlvm/internal/api"
)

// Owned is a directory with the identity in its latest readable manifest. That is empty if it has none.
type Owned struct {
	Repo
	Guest, UUID string
	// Original is set unless the directory was copied or renamed since that backup.
	Original bool
	// Unreadable is the reason why the guest is unknown, unless the directory is missing or has no backup.
	Unreadable error
}

// Owner identifies the guest whose backups a directory contains. It fails only if the storage does not respond, so that one
// damaged directory does not stop the backups of all guests.
func (r Repo) Owner(ctx context.Context) (Owned, error) {
	latest, found, err := r.latestReadable(ctx)
	if api.KindOf(err) == api.KindUnknown {
		return Owned{Repo: r}, err
	}
	if !found {
		return Owned{Repo: r, Unreadable: err}, ctx.Err()
	}

	isOriginal := filepath.Base(r.Path) == cmp.Or(latest.Directory, GuestDir(latest.Guest))
	return Owned{Repo: r, Guest: latest.Guest, UUID: latest.UUID, Original: isOriginal}, nil
}

// latestReadable returns the latest manifest that can be read. If there is none, the error is that of the latest one.
func (r Repo) latestReadable(ctx context.Context) (_ Manifest, found bool, unreadable error) {
	ids, err := r.IDs(ctx)
	if err != nil {
		return Manifest{}, false, err
	}

	for _, id := range slices.Backward(ids) {
		manifest, err := r.Load(ctx, id)
		if err == nil {
			return manifest, true, nil
		}
		if api.KindOf(err) == api.KindUnknown {
			return Manifest{}, false, err
		}
		if unreadable == nil && !notFound(err) { // a prune may have removed it
			unreadable = err
		}
	}
	return Manifest{}, false, unreadable
}

// Inaccessible reports whether the file system has refused a read. Unlike damage, that can hide intact backups.
func (o Owned) Inaccessible() bool {
	var errno syscall.Errno
	return errors.As(o.Unreadable, &errno)
}

// namesakePattern matches a NamesakeDir, and captures the name and the UUID.
var namesakePattern = regexp.MustCompile(`^(.+)\.([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})$`)

// NamesakeDir returns the subdirectory of a guest whose GuestDir has the backups of an earlier guest with that name.
func NamesakeDir(guest, uuid string) string { return GuestDir(guest + "." + uuid) }

// UnreadableNamesake returns the guest that the name of a NamesakeDir shows, if none of its manifests is readable.
func (o Owned) UnreadableNamesake() (name, uuid string, found bool) {
	match := namesakePattern.FindStringSubmatch(filepath.Base(o.Path))
	if match == nil || o.Unreadable == nil {
		return "", "", false
	}
	return match[1], match[2], true
}

// Answers reports whether a request for a name or UUID can mean the backups of a guest, wherever they are stored. name is
// that in its latest readable manifest, and directory the one under which they were first stored.
func Answers(request, directory, name, uuid string) bool {
	return directory == GuestDir(request) || name == request || uuid == request
}

// Answers applies the function of that name. A copy of a directory answers only to its own name. An unreadable NamesakeDir
// answers to the guest that its name shows.
func (o Owned) Answers(request string) bool {
	directory := filepath.Base(o.Path)
	if name, uuid, found := o.UnreadableNamesake(); found {
		return Answers(request, directory, name, uuid)
	}
	if !o.Original {
		return Answers(request, directory, "", "")
	}
	return Answers(request, directory, o.Guest, o.UUID)
}

package offsite

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/rclone"
)

// markerDir has a file for each ID of a remote. Hosts that begin to use it at the same time each add one.
const markerDir = Root + "/.identity"

var markerName = regexp.MustCompile(`^([0-9a-f]{16})\.json$`)

func markerText(id string) string { return fmt.Sprintf(`{"version": 1, "remote": %q}`, id) }

// NewID returns an ID for a remote or a cluster.
func NewID() string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(rand.Text()))) }

// Identity is what a cluster expects at the path of a remote.
type Identity struct {
	Cluster string `json:"cluster,omitempty"`
	// IDs identify the remotes that the cluster has accepted at that path.
	IDs []string `json:"ids,omitempty"`
	// Used means that a policy has uploaded backups there. It counts without IDs, as after release 0.3.0.
	Used bool `json:"used,omitempty"`
}

// markers returns the IDs of the remote, each with the reason for which its marker is unreadable, or nil.
func (r Remote) markers(ctx context.Context) (map[string]error, error) {
	files, err := r.Files(ctx, markerDir)
	if err != nil {
		return nil, err
	}

	all := map[string]error{}
	for _, file := range files {
		if match := markerName.FindStringSubmatch(path.Base(file.Path)); match != nil {
			id := match[1]
			all[id] = r.readMarker(ctx, file, id)
		}
	}
	return all, nil
}

// readMarker fails unless a file begins with the marker of an ID.
func (r Remote) readMarker(ctx context.Context, file rclone.File, id string) error {
	want := markerText(id)
	data, err := r.Read(ctx, file, 0, min(file.Size, int64(len(want))))
	if err != nil {
		return err
	}
	if string(data) != want {
		return rclone.ErrCorrupt
	}
	return nil
}

func (r Remote) writeMarker(ctx context.Context, id string) error {
	if err := r.put(ctx, path.Join(markerDir, id+".json"), markerText(id)); err != nil {
		return err
	}
	return r.Flush()
}

// Identify returns the ID of the remote, and gives it one if it has none.
func (r Remote) Identify(ctx context.Context) (string, error) {
	markers, err := r.markers(ctx)
	if err != nil {
		return "", err
	}
	for _, id := range slices.Sorted(maps.Keys(markers)) {
		if markers[id] == nil {
			return id, nil
		}
	}

	id := NewID()
	return id, r.writeMarker(ctx, id)
}

// Check fails unless this host sees the remote that the cluster expects, and can decrypt it.
func (r Remote) Check(ctx context.Context, want Identity) error {
	_, err := r.recognize(ctx, want)
	return err
}

// confirm checks the remote as Check does, and replaces a marker that has vanished.
func (r Remote) confirm(ctx context.Context, want Identity) error {
	vanished, err := r.recognize(ctx, want)
	if err != nil {
		return err
	}
	if !vanished {
		return nil
	}
	return r.writeMarker(ctx, want.IDs[len(want.IDs)-1])
}

// recognize fails unless the remote is the expected one. It takes a readable manifest as proof in place of a marker that is
// unreadable or has vanished.
func (r Remote) recognize(ctx context.Context, want Identity) (vanished bool, _ error) {
	markers, err := r.markers(ctx)
	if err != nil {
		return false, err
	}

	acceptsAny := len(want.IDs) == 0
	markerIsUnreadable := false
	for id, readErr := range markers {
		if !acceptsAny && !slices.Contains(want.IDs, id) {
			continue
		}
		if readErr == nil {
			return false, nil
		}
		markerIsUnreadable = true
	}

	usedWithoutID := acceptsAny && want.Used
	switch {
	case markerIsUnreadable || usedWithoutID:
		return false, r.findManifest(ctx, func(Chain) bool { return true })
	case acceptsAny: // the first use
		return false, nil
	case len(markers) == 0:
		return true, r.findManifest(ctx, func(chain Chain) bool { return chain.Owner == want.Cluster })
	}
	return false, r.stranger()
}

// findManifest fails unless a selected chain has an intact manifest.
func (r Remote) findManifest(ctx context.Context, selected func(Chain) bool) error {
	guests, err := r.Guests(ctx)
	if err != nil {
		return err
	}

	var firstErr error
	for _, guest := range guests {
		guest.Chains = slices.DeleteFunc(guest.Chains, func(chain Chain) bool { return !selected(chain) })
		name, err := r.Name(ctx, guest)
		if name != "" {
			return nil
		}
		if firstErr == nil {
			firstErr = err
		}
	}

	if firstErr != nil {
		return firstErr
	}
	return r.stranger()
}

// stranger returns the error for a remote that is not the expected one.
func (r Remote) stranger() error {
	return refuse("%s is not the remote that this cluster has used, or has another password; "+
		"check its mount and the rclone configuration, or run %s if it was replaced",
		r.Path, api.Advise("virtlvm backup remote accept %s", r.Path))
}

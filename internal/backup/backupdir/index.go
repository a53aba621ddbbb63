package backupdir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/jsondoc"
)

const (
	indexName    = ".index"
	indexVersion = 1
)

// index lists the backups that a directory should have. A listing alone cannot tell a lost backup from a pruned one.
type index struct {
	Version int      `json:"version"`
	Backups []string `json:"backups"`
}

// readIndex returns nothing for a file that is missing or damaged, which the next backup replaces.
func (r Repo) readIndex(ctx context.Context) ([]string, error) {
	data, err := r.read(ctx, indexName, MaxManifest)
	if notFound(err) || errors.Is(err, ErrDamaged) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var stored index
	if err := jsondoc.Decode(data, indexVersion, &stored); errors.Is(err, jsondoc.ErrNewer) {
		return nil, fmt.Errorf("cannot use %s: %w", r.path(indexName), err)
	}
	return slices.DeleteFunc(stored.Backups, func(id string) bool { return !validID(id) }), nil
}

func (r Repo) writeIndex(ctx context.Context, ids []string) error {
	data, err := json.Marshal(index{Version: indexVersion, Backups: ids})
	if err != nil {
		return err
	}
	return r.replace(ctx, indexName, data)
}

// renewIndex accepts the present backups.
func (r Repo) renewIndex(ctx context.Context) error {
	if _, err := r.readIndex(ctx); err != nil {
		return err
	}
	ids, err := r.IDs(ctx)
	if err != nil {
		return err
	}
	return r.writeIndex(ctx, ids)
}

// unlist precedes the removal of a backup's manifest. It gives up an index that it cannot read or, as on a full share, write.
func (r Repo) unlist(ctx context.Context, id string) error {
	ids, err := r.readIndex(ctx)
	if err != nil {
		return err
	}
	rest := slices.DeleteFunc(ids, func(other string) bool { return other == id })
	if len(rest) == 0 || r.writeIndex(ctx, rest) != nil {
		return r.remove(ctx, indexName)
	}
	return nil
}

// Vanished lists the backups that have disappeared since the last one was created, although no command has removed them.
func (r Repo) Vanished(ctx context.Context) (lost []string, _ error) {
	before, err := r.readIndex(ctx)
	if len(before) == 0 {
		return nil, err
	}
	present, err := r.IDs(ctx)
	if err != nil {
		return nil, err
	}
	// An earlier release does not update the index. If it has made the latest backup, it has probably pruned too.
	if len(present) > 0 && present[len(present)-1] > slices.Max(before) {
		return nil, nil
	}
	after, err := r.readIndex(ctx) // a prune may be running
	for _, id := range before {
		if slices.Contains(after, id) && !slices.Contains(present, id) {
			lost = append(lost, id)
		}
	}
	return lost, err
}

// DescribeLoss explains that backups have vanished from a directory.
func DescribeLoss(dir string, ids []string) string {
	return fmt.Sprintf("backups have vanished from %s, although no command has removed them: %s", dir, alarm.List(ids))
}

package backupdir

import (
	"context"
	"encoding/json"
	"fmt"

	"virtlvm/internal/base/jsondoc"
)

const (
	retainedSuffix  = ".retained"
	retainedVersion = 1
	maxRetainedSize = 1 << 20
)

// retainedFile lists the backups that a remote should have. A listing alone cannot tell a lost chain from an expired one.
type retainedFile struct {
	Version int      `json:"version"`
	Cluster string   `json:"cluster"`
	Backups []string `json:"backups"`
}

// SetRetained records the backups that a cluster keeps in a remote after the upload of the backup latest.
func (r Repo) SetRetained(ctx context.Context, c Copy, cluster, latest string, ids []string) error {
	data, err := json.Marshal(retainedFile{Version: retainedVersion, Cluster: cluster, Backups: ids})
	if err != nil {
		return err
	}
	return r.replace(ctx, latest+c.tag()+retainedSuffix, data)
}

// Retained returns what SetRetained has recorded last, or nothing if that was for another cluster.
func (r Repo) Retained(ctx context.Context, c Copy, cluster string) ([]string, error) {
	names, err := r.files(ctx)
	latest := c.last(names, retainedSuffix)
	if err != nil || latest == "" {
		return nil, err
	}
	name := latest + c.tag() + retainedSuffix
	data, err := r.read(ctx, name, maxRetainedSize)
	if err != nil {
		return nil, err
	}
	var stored retainedFile
	if err := jsondoc.Decode(data, retainedVersion, &stored); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", r.path(name), err)
	}
	if stored.Cluster != cluster {
		return nil, nil
	}
	return stored.Backups, nil
}

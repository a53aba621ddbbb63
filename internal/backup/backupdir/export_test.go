package backupdir

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
)

// Repeat adds a backup with the same changes as the increment m. Unlike Commit, it does not check the whole chain.
func (r Repo) Repeat(ctx context.Context, m Manifest, id string, definition []byte) (Manifest, error) {
	d := m.Disks[0]
	image, err := os.ReadFile(r.Image(m.ID, d.Target).Path)
	if err != nil {
		return m, err
	}
	image = bytes.Replace(image, []byte(d.Parent), []byte(m.ID), 1)
	d.Parent, d.Checksum = m.ID, checksumOf(image)
	m.ID, m.Disks = id, []Disk{d}
	if err := os.WriteFile(r.Image(id, d.Target).Path, image, 0o600); err != nil {
		return m, err
	}
	if err := os.WriteFile(r.path(DefinitionName(id)), definition, 0o600); err != nil {
		return m, err
	}
	return m, r.store(ctx, m)
}

// Downgrade rewrites a backup as release 5282abb stored it.
func (r Repo) Downgrade(ctx context.Context, id string) error {
	m, err := r.Load(ctx, id)
	if err != nil {
		return err
	}
	for i, d := range m.Disks {
		image, err := os.ReadFile(r.Image(id, d.Target).Path)
		if err := errors.Join(err, r.remove(ctx, sumsName(id, d.Target, d.Checksum))); err != nil {
			return err
		}
		m.Disks[i].Checksum = checksumOf(image)
	}
	m.Version, m.SHA256 = 1, ""
	data, _ := json.Marshal(m)
	m.SHA256 = checksumOf(data).SHA256
	data, _ = json.Marshal(m)
	return r.replace(ctx, m.fileName(), data)
}

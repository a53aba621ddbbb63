package backupdir

import (
	"bytes"
	"context"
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
	if err := os.WriteFile(r.path(definitionName(id)), definition, 0o600); err != nil {
		return m, err
	}
	return m, r.store(ctx, m)
}

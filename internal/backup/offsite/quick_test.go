package offsite_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/disk/qcow2"
)

const blocks = 3

// quickSite writes and flattens small backups without QEMU.
type quickSite struct {
	*site
	block  int // the cluster size of the images
	now    time.Time
	policy string   // of the next backups
	disks  []string // which all have the same content

	operatorPolicy string // of the next backups
}

func newQuickSite(t *testing.T, far *farSide, keep int) *quickSite {
	s := &quickSite{site: siteOn(t, far), now: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), policy: "nightly", disks: []string{"vda"}}
	s.block = 16 << 10
	s.settings.Keep = []backupdir.Rules{{Retention: api.Retention{Last: keep}, TimeZone: "UTC", Policy: s.policy}}
	id, err := s.remote.Identify(t.Context())
	require.NoError(t, err)
	s.settings.IDs = []string{id}
	return s
}

func (s *quickSite) writeImage(out qcow2.Output, backing string, offset int, data []byte) error {
	w := qcow2.NewWriter(out, qcow2.Spec{Size: int64(blocks * s.block), Cluster: int64(s.block), Backing: backing, Compressed: s.Compress})
	return errors.Join(w.Data(int64(offset), data), w.Close())
}

// backUp adds a backup an hour after the last. It changes one block.
func (s *quickSite) backUp(full bool) {
	ctx := s.t.Context()
	s.now = s.now.Add(time.Hour)
	id, err := s.Next(ctx, s.now)
	require.NoError(s.t, err)
	id = fmt.Sprintf("%s%.3x", id[:len(id)-6], sha256.Sum256(fmt.Append(nil, s.settings.Cluster, len(s.Content)))) // reproducible
	parent, _, err := s.Parent(ctx, s.UUID)
	require.NoError(s.t, err)
	m := backupdir.Manifest{ID: id, Guest: s.Name, UUID: s.UUID, Created: s.now, Policy: s.policy, OperatorPolicy: s.operatorPolicy}
	require.NoError(s.t, s.Repo.Begin(ctx, &m, s.XML, nil))
	content := make([]byte, blocks*s.block)
	offset := len(s.Content) % blocks * s.block
	data := bytes.Repeat([]byte(id[len(id)-4:]), s.block/4)
	full = full || parent == nil || len(parent.Disks) < len(s.disks)
	for _, target := range s.disks {
		d := backupdir.Disk{Target: target, Format: "raw", VirtualSize: int64(len(content))}
		if s.Compress {
			d.Compression = backupdir.Compression{Type: backupdir.Zstd, Data: int64(s.block)}
		}
		backing := ""
		if !full {
			d.Parent = parent.ID
			backing = backupdir.ImageName(parent.ID, target)
			copy(content, s.Content[parent.ID])
		}
		d.Checksum, err = s.WriteImage(ctx, id, target, func(out qcow2.Output) error { return s.writeImage(out, backing, offset, data) })
		require.NoError(s.t, err)
		m.Disks = append(m.Disks, d)
	}
	copy(content[offset:], data)
	s.Content[id] = content
	require.NoError(s.t, s.Commit(ctx, m))
}

func (s *quickSite) tryUpload() (api.BackupCopyResult, error) {
	flatten := func(_ context.Context, from backupdir.Source, out qcow2.Output) error {
		s.Compress = false
		return s.writeImage(out, "", 0, s.Content[from.Chain.Images[0].ID])
	}
	u := offsite.Upload{Settings: s.settings, Repo: s.Repo, To: s.remote, Flatten: flatten, Progress: io.Discard}
	return u.Run(s.t.Context())
}

func (s *quickSite) upload() api.BackupCopyResult {
	s.t.Helper()
	result, err := s.tryUpload()
	require.NoError(s.t, err)
	return result
}

// save adds and uploads a backup.
func (s *quickSite) save(full bool) api.BackupCopyResult {
	s.t.Helper()
	s.backUp(full)
	return s.upload()
}

// intact lists the backups in which the catalogue finds no problem.
func (s *quickSite) intact() (ids []string) {
	for _, e := range s.remote.Catalog(s.t.Context(), s.guest()) {
		if e.Problem == nil {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

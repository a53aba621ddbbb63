package alarms

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/base/atomicfile"
)

// The rclone configuration is replicated like the notification targets, because it is as secret, and needed on every host.

// exportRemotes keeps the file that rclone reads up to date. rclone may add refreshed tokens to it.
func (s *store) exportRemotes() error {
	path, stored := filepath.Join(filepath.Dir(s.path), rclone.ConfigName), s.state.Secrets[rclone.ConfigName]
	if stored.Changed == 0 {
		return nil
	}
	if stored.Value == nil {
		return os.RemoveAll(path)
	}
	file, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if s.checked && len(file) > 0 && s.exported == *stored.Value {
		return nil
	}
	if err := atomicfile.Write(path, []byte(rclone.KeepTokens(*stored.Value, s.exported, string(file))), 0o600); err != nil {
		return err
	}
	s.exported = *stored.Value
	s.checked = true
	return nil
}

// remotes returns the rclone configuration, or "".
func (s state) remotes() string { return *cmp.Or(s.Secrets[rclone.ConfigName].Value, new("")) }

// Remotes answers api.RouteBackupRemotes.
func (s *Service) Remotes() ([]api.BackupRemote, error) {
	st, err := s.store.read()
	config, invalid := rclone.ParseConfig(st.remotes())
	return config.Remotes(), cmp.Or(err, invalid)
}

// SetRemotes replaces the rclone configuration, or deletes it if it is empty.
func (s *Service) SetRemotes(ctx context.Context, q api.BackupRemotesRequest) (api.Replication, error) {
	config, err := rclone.ParseConfig(q.Config)
	value := &q.Config
	switch {
	case err != nil:
		return api.Replication{}, err
	case q.Config == "":
		value = nil
	case len(config) == 0:
		return api.Replication{}, api.NewError(api.KindBadRequest, "the rclone configuration has no remote; create one with 'rclone config'")
	}
	return s.change(ctx, func(d *document, now time.Time) error {
		d.Secrets.put(rclone.ConfigName, value, s.Host, now)
		return nil
	})
}

package backupstore

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/inventory"
)

// Remotes opens the remotes of the cluster's rclone configuration.
type Remotes struct {
	Files *hostfile.FS
	State string // virtlvm's state directory
}

// Config reads the configuration.
func (r Remotes) Config() (rclone.Config, error) { return rclone.ReadConfig(r.configPath()) }

func (r Remotes) configPath() string { return filepath.Join(r.State, rclone.ConfigName) }

// Open checks that the caller of Plan may use a remote.
func (r Remotes) Open(ctx context.Context, name string) (rclone.Remote, error) {
	if !command.ByRoot(ctx) {
		return rclone.Remote{}, refuse.RootOnly("use a remote, because that needs its credentials")
	}
	config, err := r.Config()
	if err != nil {
		return r.At(name), err
	}
	name, err = config.Clean(name)
	return r.At(name), err
}

// At returns a remote that was checked before.
func (r Remotes) At(path string) rclone.Remote {
	return rclone.Remote{Path: path, Config: r.configPath(), Root: r.Files.Root}
}

// Try calls use with a remote, within the time that another host waits for an answer.
func (r Remotes) Try(ctx context.Context, name string, use func(context.Context, rclone.Remote) error) error {
	ctx, cancel := context.WithTimeout(ctx, 12*time.Second)
	defer cancel()
	remote, err := r.Open(ctx, name)
	if err != nil {
		return err
	}
	return use(ctx, remote)
}

// CheckMounted keeps the copies for a local path off the root file system while its own is missing.
func (r Remotes) CheckMounted(ctx context.Context, path string) error {
	for ; filepath.IsAbs(path) && path != "/"; path = filepath.Dir(path) {
		resolved, err := r.Files.Resolve(ctx, path)
		if inventory.IsGone(err) {
			continue
		}
		if err != nil {
			return refuse.TimeoutAsRefusal(err)
		}
		_, err = r.Files.CheckMounted(ctx, resolved, "")
		if !inventory.IsGone(err) {
			return refuse.TimeoutAsRefusal(err)
		}
	}
	return nil
}

// identifyTimeout bounds reading and writing the marker of a remote.
const identifyTimeout = 2 * time.Minute

// Identify returns the ID of the remote that this host sees at a path, if that meets any expectation.
func (r Remotes) Identify(ctx context.Context, remote string, expected *offsite.Identity) (id string, err error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	if err := r.CheckMounted(ctx, remote); err != nil {
		return "", err
	}
	err = offsite.With(ctx, r.At(remote), func(open offsite.Remote) (err error) {
		if expected != nil {
			if err := open.Check(ctx, *expected); err != nil {
				return err
			}
		}
		id, err = open.Identify(ctx)
		return err
	})
	return id, refuse.TimeoutAsRefusal(err)
}

// WarnUnencrypted warns unless rclone encrypts what it stores at a path.
func (r Remotes) WarnUnencrypted(ctx context.Context, path string) {
	if config, err := r.Config(); err == nil && !config.Encrypted(path) {
		api.Warn(ctx, api.WarnOther, "", "%s is not encrypted, so whoever can read it has the guests' data; use a remote of type crypt", path)
	}
}

// Exposes reports whether an upload to a path would leave this host without encryption.
func (r Remotes) Exposes(path string) (bool, error) {
	config, err := r.Config()
	return config.Exposes(path), err
}

// InClear returns the refusal of such an upload. remedy says how to allow it.
func InClear(path, remedy string) error {
	return refuse.BadRequest("%s is not encrypted, so whoever can read it would have the guests' data; use a remote of type crypt, or %s",
		path, remedy)
}

// Outlines returns the private directory for outlines of remote backups. It removes those that no command can need any more.
func (r Remotes) Outlines(ctx context.Context) (string, error) {
	const longestCommand = 30 * 24 * time.Hour
	dir := model.DirOutlines.Path(r.State)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > longestCommand {
			RemoveOutline(ctx, filepath.Join(dir, e.Name()))
		}
	}
	return r.Files.Resolve(ctx, dir)
}

// RemoveOutline removes an outline. One that remains expires later.
func RemoveOutline(ctx context.Context, dir string) {
	if err := os.RemoveAll(dir); err != nil {
		api.Warn(ctx, api.WarnOther, "", "cannot remove the temporary directory %s: %v", dir, err)
	}
}

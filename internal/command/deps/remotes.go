package deps

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/rclone"
	"virtlvm/internal/command"
	"virtlvm/internal/disk/hostfile"
)

// Remotes opens the remotes of the cluster's rclone configuration.
type Remotes struct {
	Files *hostfile.FS
	State string // virtlvm's state directory
}

// Remotes opens them on this host.
func (d Deps) Remotes() Remotes { return Remotes{d.Files, d.Dirs.State} }

// Config reads the configuration.
func (r Remotes) Config() (rclone.Config, error) { return rclone.ReadConfig(r.configPath()) }

func (r Remotes) configPath() string { return filepath.Join(r.State, rclone.ConfigName) }

// Open checks that the caller of Plan may use a remote.
func (r Remotes) Open(ctx context.Context, name string) (rclone.Remote, error) {
	if !command.ByRoot(ctx) {
		return rclone.Remote{}, RootOnly("use a remote, because that needs its credentials")
	}
	config, err := r.Config()
	if err == nil {
		name, err = config.Clean(name)
	}
	return r.At(name), err
}

// At returns a remote that was checked before.
func (r Remotes) At(path string) rclone.Remote {
	return rclone.Remote{Path: path, Config: r.configPath(), Root: r.Files.Root}
}

// Try returns why this host cannot read a remote.
func (r Remotes) Try(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, 12*time.Second)
	defer cancel()
	remote, err := r.Open(ctx, name)
	if err == nil {
		_, err = remote.Dirs(ctx, "")
	}
	return err
}

// WarnUnencrypted warns unless rclone encrypts what it stores at a path.
func (r Remotes) WarnUnencrypted(ctx context.Context, path string) {
	if config, _ := r.Config(); !config.Encrypted(path) {
		api.Warn(ctx, api.WarnOther, "", "%s is not encrypted, so whoever can read it has the guests' data; use a remote of type crypt", path)
	}
}

// Outlines returns the private directory for outlines of remote backups. It removes those that no command can need any more.
func (r Remotes) Outlines(ctx context.Context) (string, error) {
	const longestCommand = 30 * 24 * time.Hour
	dir := filepath.Join(r.State, "outlines")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	entries, _ := os.ReadDir(dir) // what remains is small
	for _, e := range entries {
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > longestCommand {
			_ = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
	return r.Files.Resolve(ctx, dir)
}

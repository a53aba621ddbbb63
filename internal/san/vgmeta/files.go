package vgmeta

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lvm"
)

// Host reads the copies that this host has or sees.
type Host struct {
	Runner run.Runner
	Root   string // prefix of paths; empty on a real host
}

// Files are the newest files that LVM has written about a VG name on one host.
//
// A command that changes a VG first archives the old state, then commits the new one on the LUNs, and last writes it to
// the backup file. vgs, vgdisplay, vgscan and vgchange -ay also update the backup file. lvs and activations do not.
type Files struct {
	Backup string
	// Archive is set only if it is newer than Backup. Its command has then failed, or may have committed a change that
	// no file contains.
	Archive string
}

var archiveName = regexp.MustCompile(`^(.+)_\d+-\d+\.vg$`)

// Files returns the files by VG name, from the directories that lvm.conf names. enabled is backup/backup.
func (h Host) Files(ctx context.Context) (byVG map[string]Files, enabled bool, _ error) {
	settings, err := lvm.New(h.Runner, h.Root).Config(ctx, "backup/backup", "backup/backup_dir", "backup/archive_dir")
	if err != nil {
		return nil, false, fmt.Errorf("cannot read LVM's backup settings: %w", err)
	}
	backups, err := h.list(settings["backup_dir"])
	if err != nil {
		return nil, false, err
	}
	archives, err := h.list(settings["archive_dir"])
	if err != nil {
		return nil, false, err
	}

	byVG = map[string]Files{}
	written := map[string]time.Time{}
	for _, file := range backups {
		isTemporary := file.Name()[0] == '.'
		if !isTemporary && !archiveName.MatchString(file.Name()) { // the directories can be the same
			byVG[file.Name()] = Files{Backup: filepath.Join(h.Root, settings["backup_dir"], file.Name())}
			written[file.Name()] = file.ModTime()
		}
	}
	for _, file := range archives {
		match := archiveName.FindStringSubmatch(file.Name())
		if match == nil || !file.ModTime().After(written[match[1]]) {
			continue
		}
		vg := match[1]
		byVG[vg] = Files{Backup: byVG[vg].Backup, Archive: filepath.Join(h.Root, settings["archive_dir"], file.Name())}
		written[vg] = file.ModTime()
	}
	return byVG, settings["backup"] == "1" && settings["backup_dir"] != "", nil
}

// list returns the regular files of a directory that may be unset or absent.
func (h Host) list(dir string) (files []fs.FileInfo, _ error) {
	if dir == "" {
		return nil, nil
	}
	entries, err := os.ReadDir(filepath.Join(h.Root, dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot list LVM's backups: %w", err)
	}
	for _, entry := range entries {
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) { // it has just expired
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("cannot list LVM's backups: %w", err)
		}
		if info.Mode().IsRegular() {
			files = append(files, info)
		}
	}
	return files, nil
}

// Paths returns the Files of all VGs, for a bug report.
func (h Host) Paths(ctx context.Context) (paths []string, _ error) {
	byVG, _, err := h.Files(ctx)
	for _, files := range byVG {
		for _, path := range []string{files.Backup, files.Archive} {
			if path != "" {
				paths = append(paths, path)
			}
		}
	}
	return paths, err
}

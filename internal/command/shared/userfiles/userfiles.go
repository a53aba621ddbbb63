// Package userfiles decides which files, backup directories and backing images the caller of a command may use.
package userfiles

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/libvirt/domain"
)

// Checker checks the paths that the caller of Plan names.
type Checker struct {
	Host     string
	Files    *hostfile.FS
	FileDirs func() []string
	Resolver *domain.Resolver

	Policies         func() policy.Store
	RecentBackupDirs backupdir.Recent
}

// validPath rejects the replacement character too, which JSON substitutes for invalid UTF-8.
func validPath(path string) bool {
	isInvalid := func(r rune) bool { return unicode.IsControl(r) || r == unicode.ReplacementChar }
	return filepath.IsAbs(path) && !strings.ContainsFunc(path, isInvalid)
}

// authorize returns the allowed directory that contains a resolved path. A guest controls the content of its disk,
// so a user who could export it to /etc/cron.d, or import /etc/shadow, would gain root access.
func (u Checker) authorize(ctx context.Context, resolved, requested string) (string, error) {
	if command.ByRoot(ctx) {
		return "/", nil
	}
	allowed := slices.Concat(u.FileDirs(), u.Resolver.PoolDirectories())
	contains := func(top string) bool { return strings.HasPrefix(resolved, strings.TrimSuffix(top, "/")+"/") }
	if i := slices.IndexFunc(allowed, contains); i >= 0 { // without waiting for unrelated mounts
		return filepath.Clean(allowed[i]), nil
	}
	for _, top := range allowed {
		linked, err := u.Files.Resolve(ctx, top+"/")
		if err == nil && contains(linked) && u.hasProtectedAncestors(ctx, top) {
			return linked, nil
		}
	}
	return "", refuse.RootOnly("use %s, which is outside volumes.snapshot_dirs and libvirt's directory pools on %s %q",
		requested, u.Host, allowed)
}

// resolveSource resolves a path that the caller of Plan wants to read, and checks that it is in an allowed directory.
func (u Checker) resolveSource(ctx context.Context, path string) (string, error) {
	if !validPath(path) {
		return "", refuse.BadRequest("invalid source %q: specify the absolute path of a file or block device", path)
	}
	resolved, err := u.Files.Resolve(ctx, path)
	if err != nil {
		return resolved, refuse.TimeoutAsRefusal(err)
	}
	_, err = u.authorize(ctx, resolved, path)
	return resolved, refuse.TimeoutAsRefusal(err)
}

// SourcePath resolves a file or directory that the caller of Plan may read. Open the files in or beside it with StatSource.
func (u Checker) SourcePath(ctx context.Context, path string) (string, error) {
	resolved, err := u.resolveSource(ctx, path)
	if err != nil {
		return "", err
	}
	isDir, err := u.Files.IsDirectory(ctx, resolved)
	if api.KindOf(err) == api.KindUnknown {
		return "", refuse.TimeoutAsRefusal(err)
	}
	if isDir {
		return resolved, u.permit(ctx, hostfile.File{Path: resolved}, hostfile.Read)
	}
	_, err = u.StatSource(ctx, resolved)
	return resolved, err
}

// SourceFile is SourcePath for a file or block device.
func (u Checker) SourceFile(ctx context.Context, path string) (hostfile.File, error) {
	resolved, err := u.resolveSource(ctx, path)
	if err != nil {
		return hostfile.File{}, err
	}
	return u.StatSource(ctx, resolved)
}

// StatSource returns the file at a resolved path in an allowed directory, if the caller of Plan may read it.
func (u Checker) StatSource(ctx context.Context, resolved string) (hostfile.File, error) {
	f, err := u.Files.StatResolved(ctx, resolved)
	if api.KindOf(err) == api.KindUnknown {
		return hostfile.File{}, refuse.TimeoutAsRefusal(err)
	}
	if f.Device != 0 && !command.ByRoot(ctx) {
		return hostfile.File{}, refuse.RootOnly("read the block device %s", resolved)
	}

	f.Path = resolved
	denied := u.permit(ctx, f, hostfile.Read)
	if err == nil || api.KindOf(denied) == api.KindForbidden { // which must not reveal whether the file exists
		err = denied
	}
	if err != nil {
		return hostfile.File{}, err
	}
	return f, nil
}

// PlanFile checks that the caller of Plan may create a file, that its name is unused, and that need bytes are free.
// forQEMU means that a guest will open the file.
func (u Checker) PlanFile(ctx context.Context, path string, need int64, forQEMU bool) (t hostfile.Target, err error) {
	invalid := refuse.BadRequest("invalid destination %q: specify the absolute path of a file", path)
	dir, name := filepath.Split(path)
	namesFile := name != "" && name != "." && name != ".."
	if !validPath(path) || !namesFile {
		return t, invalid
	}
	dir, err = u.Files.Resolve(ctx, dir)
	if err != nil {
		return t, refuse.TimeoutAsRefusal(err)
	}
	resolved := filepath.Join(dir, name)
	if strings.HasPrefix(resolved, "/dev/") {
		return t, invalid
	}
	top, err := u.authorize(ctx, resolved, path)
	if err != nil {
		return t, err
	}
	if err := u.permit(ctx, hostfile.File{Path: dir}, hostfile.Write); err != nil {
		return t, err
	}
	t, err = u.Files.Plan(ctx, resolved, need, forQEMU)
	if err != nil || !forQEMU || command.ByRoot(ctx) {
		return t, refuse.TimeoutAsRefusal(err)
	}
	return t, refuse.TimeoutAsRefusal(u.Files.Protected(ctx, top, dir))
}

// GuestFile checks that the caller of Plan may let a guest read a file, and returns the path to use.
func (u Checker) GuestFile(ctx context.Context, path string) (string, error) {
	if command.ByRoot(ctx) {
		return path, nil
	}
	f, err := u.SourceFile(ctx, path)
	if err != nil {
		return "", err
	}
	top, err := u.authorize(ctx, f.Path, path)
	if err != nil {
		return f.Path, err
	}
	if u.Files.Protected(ctx, top, f.Path) != nil {
		return f.Path, refuse.RootOnly("give a guest %s, because other users may be able to change or replace it", path)
	}
	return f.Path, nil
}

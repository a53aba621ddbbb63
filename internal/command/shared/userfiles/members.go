package userfiles

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
)

// permit checks that the caller of Plan could reach a resolved path without virtlvm, or that the path is the business of the whole
// group. A member can create no such exemption: only root defines pools and policies, and virtlvm writes only where permit lets it.
func (u Checker) permit(ctx context.Context, f hostfile.File, wanted hostfile.Permission) error {
	member, isMember := command.MemberOf(ctx)
	if !isMember || slices.ContainsFunc(u.Resolver.PoolDirectories(), func(pool string) bool { return isWithin(f.Path, pool) }) {
		return nil
	}
	who, err := member.Account(ctx)
	if err != nil {
		return refuse.BadRequest("cannot check the permissions of %s on %s: %v", f.Path, u.Host, err)
	}
	permitted, err := u.Files.Permits(ctx, who, f, wanted)
	if err != nil || permitted {
		return refuse.TimeoutAsRefusal(err)
	}

	if wanted != hostfile.Write {
		if written, err := u.isWrittenByVirtlvm(ctx, f); err != nil || written {
			return err
		}
	}
	if shared, err := u.isInPolicyDirectory(ctx, f.Path); err != nil || shared {
		return refuse.TimeoutAsRefusal(err)
	}
	if u.isInLinkedPool(ctx, f.Path) {
		return nil
	}
	return u.denial(member, who.Name != "", f.Path, wanted)
}

func (u Checker) denial(member command.Member, hasAccount bool, path string, wanted hostfile.Permission) error {
	action := "read " + path
	if wanted != hostfile.Read {
		action = "create files in " + path
	}
	who := "you"
	withoutAccount := "submit the command on that host"
	if member.Name != "" && member.Name != command.Nameless {
		who = "the user " + member.Name
		withoutAccount = "create that account and grant it that access"
	}
	why := fmt.Sprintf("%s cannot %s on %s; grant that access", who, action, u.Host)
	if !hasAccount {
		why = fmt.Sprintf("%s has no account for %s, and not everybody can %s there; %s", u.Host, who, action, withoutAccount)
	}
	return api.NewError(api.KindForbidden, "permission denied: "+why+", use a directory pool of libvirt, or run the command as root")
}

// isWithin reports whether a path is a directory, or below it.
func isWithin(path, dir string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}

// isWrittenByVirtlvm recognizes the exports and moved disks of this host, and the files of its manual backups.
func (u Checker) isWrittenByVirtlvm(ctx context.Context, f hostfile.File) (bool, error) {
	if wrote, err := u.Files.Wrote(f); err != nil || wrote {
		return wrote, err
	}
	dirs, err := u.RecentBackupDirs.List()
	if err != nil {
		return false, err
	}
	guestDir := filepath.Dir(f.Path)
	if !backupdir.IsBackupFile(filepath.Base(f.Path)) || !slices.Contains(dirs, filepath.Dir(guestDir)) {
		return false, nil
	}
	return u.Files.Protected(ctx, guestDir, guestDir) == nil, nil // or a member could have given another file that name
}

// isInPolicyDirectory follows no symbolic link, because a policy stores its directory without any.
func (u Checker) isInPolicyDirectory(ctx context.Context, path string) (bool, error) {
	stored, err := u.Policies().Read(ctx)
	if err != nil {
		return false, err
	}
	for _, p := range stored.Policies {
		if isWithin(path, p.Dir) {
			return true, nil
		}
	}
	return false, nil
}

// isInLinkedPool reports whether a path is in a pool whose directory is named through symbolic links that no member can redirect.
func (u Checker) isInLinkedPool(ctx context.Context, path string) bool {
	return slices.ContainsFunc(u.Resolver.PoolDirectories(), func(pool string) bool {
		resolved, err := u.Files.Resolve(ctx, pool+"/")
		return err == nil && isWithin(path, resolved) && u.hasProtectedAncestors(ctx, pool)
	})
}

func (u Checker) hasProtectedAncestors(ctx context.Context, path string) bool {
	for path != "/" {
		path = filepath.Dir(path)
		resolved, err := u.Files.Resolve(ctx, path)
		if err != nil || u.Files.Protected(ctx, "/", resolved) != nil {
			return false
		}
	}
	return true
}

// permitBackups is permit for reading a backup directory. One with this host's manual backups is exempt, because the commands
// that use it touch only backups.
func (u Checker) permitBackups(ctx context.Context, resolved string) error {
	denied := u.permit(ctx, hostfile.File{Path: resolved}, hostfile.Read)
	if api.KindOf(denied) != api.KindForbidden {
		return denied
	}
	dirs, err := u.RecentBackupDirs.List()
	if err != nil || slices.Contains(dirs, resolved) {
		return err
	}
	return denied
}

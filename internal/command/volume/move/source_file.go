package move

import (
	"context"
	"fmt"

	"virtlvm/internal/disk/hostfile"
)

// A file has neither a lease nor tags, so a move renames it. That stops every host from starting a guest with it,
// including one that is down or runs an older release. The key of the command follows the suffix.
const (
	suffixMoving     = ".moving-" // during the last check before an offline move commits
	suffixSuperseded = ".superseded-"
)

// sourceFile is the source of a move, under any of its names.
type sourceFile struct {
	hostfile.File
	fs  *hostfile.FS
	key string
}

func (k mover) sourceFile(key string, disk moveDisk) sourceFile {
	return sourceFile{disk.File, k.Files, key}
}

func (f sourceFile) suffix(ctx context.Context) (suffix string, found bool, err error) {
	return f.fs.Suffix(ctx, f.File, suffixSuperseded+f.key, suffixMoving+f.key, "")
}

func (f sourceFile) state(ctx context.Context) (sourceState, error) {
	suffix, found, err := f.suffix(ctx)
	superseded := found && suffix == suffixSuperseded+f.key
	return sourceState{exists: found, superseded: superseded, committed: superseded}, err
}

func (f sourceFile) rename(ctx context.Context, to string) (found bool, err error) {
	from, found, err := f.suffix(ctx)
	if err != nil || !found || from == to {
		return found, err
	}
	return true, f.fs.Rename(ctx, f.Path+from, f.Path+to)
}

// checkIdle returns an error if the file has been written since planning, or is open.
func (f sourceFile) checkIdle(ctx context.Context, suffix string) error {
	f.Path += suffix
	if err := f.fs.Unlocked(ctx, f.File); err != nil {
		return err
	}
	return f.fs.Unchanged(ctx, f.File)
}

// withdraw hides an idle file from starting guests. The second check detects one that has just opened it.
func (f sourceFile) withdraw(ctx context.Context) error {
	suffix, _, err := f.suffix(ctx)
	if err == nil {
		err = f.checkIdle(ctx, suffix)
	}
	if err != nil || suffix != "" {
		return err
	}
	if _, err := f.rename(ctx, suffixMoving+f.key); err != nil {
		return err
	}
	return f.checkIdle(ctx, suffixMoving+f.key)
}

func (f sourceFile) supersede(ctx context.Context) error {
	_, err := f.rename(ctx, suffixSuperseded+f.key)
	return err
}

// restore gives the file its name back. It returns a note rather than wait for a file server.
func (f sourceFile) restore(ctx context.Context) (note string) {
	if found, err := f.rename(ctx, ""); found && err == nil {
		return ""
	}
	return fmt.Sprintf("; %s is unavailable: if its name now ends in %s, rename it back", f.Path, f.key)
}

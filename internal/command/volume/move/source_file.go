package move

import (
	"context"

	"virtlvm/internal/command/kind"
	"virtlvm/internal/disk/hostfile"
)

// A file has neither a lease nor tags, so a move renames its source file. That stops every host from starting a guest
// with it, including one that is down. The state of a destination file is derived from the
// source, the guest and the executor's receipts; see dest_file.go. Otherwise the move follows live.go or offline.go.
//
// Steps:
//  1. Create a destination file under a temporary name. For a live move, give it its final name before the mirror starts.
//  2. Offline, after the job (secureFiles): give a destination file its final name. Ask all live hosts whether a source
//     file has come into use. Once the intent is stored (withdrawFiles), check that it is neither open nor modified,
//     rename it to NAME.moving-KEY, and check again.
//  3. Live, from a file to a file: record on this host that the guest may write to the destination (markPivot).
//  4. Rename a source file to NAME.superseded-KEY. An offline move does so where it would tag a source volume. A live
//     move does so only after the pivot, once the intent is saved.
//
// Commit point: the pivot of a live move. For an offline move, the moment when the first source is superseded, whether
// by step 4 or by a tag.
//
// After a crash: the name of a source file shows how far the move has come, and Finish continues from there. An offline
// move that is aborted renames the file back. So does Recover when it undoes a switch or finds that none has begun,
// provided that its host sees the file; otherwise the file keeps its new name until the executor returns. Only the
// executor has the receipts, so Recover judges a destination file by the source and the guest's definition.
// recover_executor.go describes how the executor learns of that decision.

// The suffixes of a source file. The key of the command follows them.
const (
	suffixMoving     = ".moving-" // during the last check before an offline move commits
	suffixSuperseded = ".superseded-"
)

// sourceFile is the source of a move, under any of its names.
type sourceFile struct {
	hostfile.File
	fs  *hostfile.FS
	key string // of the command
}

func (k mover) sourceFile(key string, disk moveDisk) sourceFile {
	return sourceFile{File: disk.File, fs: k.Files, key: key}
}

// suffix returns what the move has appended to the name of the file, which may be nothing.
func (f sourceFile) suffix(ctx context.Context) (suffix string, found bool, err error) {
	return f.fs.Suffix(ctx, f.File, suffixSuperseded+f.key, suffixMoving+f.key, "")
}

// state derives the state of the file from its name. The key in the name proves that this move has superseded it.
func (f sourceFile) state(ctx context.Context) (sourceState, error) {
	suffix, found, err := f.suffix(ctx)
	superseded := found && suffix == suffixSuperseded+f.key
	withdrawn := found && suffix == suffixMoving+f.key
	return sourceState{exists: found, superseded: superseded, committed: superseded, withdrawn: withdrawn}, err
}

// rename replaces the suffix of the file. A missing file is not an error.
func (f sourceFile) rename(ctx context.Context, newSuffix string) (found bool, err error) {
	oldSuffix, found, err := f.suffix(ctx)
	if err != nil || !found {
		return found, err
	}
	if oldSuffix == newSuffix {
		return true, nil
	}
	return true, f.fs.Rename(ctx, f.Path+oldSuffix, f.Path+newSuffix)
}

// checkIdle returns an error if the file, which has the given suffix, is open or has been written since planning.
func (f sourceFile) checkIdle(ctx context.Context, suffix string) error {
	file := f.File
	file.Path += suffix
	if err := f.fs.Unlocked(ctx, file); err != nil {
		return err
	}
	return f.fs.Unchanged(ctx, file)
}

// withdraw hides an idle file from starting guests.
func (f sourceFile) withdraw(ctx context.Context) error {
	suffix, _, err := f.suffix(ctx)
	if err != nil {
		return err
	}
	if err := f.checkIdle(ctx, suffix); err != nil {
		return err
	}
	if suffix != "" {
		return nil // an earlier attempt has renamed it
	}

	if _, err := f.rename(ctx, suffixMoving+f.key); err != nil {
		return err
	}
	// The second check detects a guest that has opened the file just before the rename.
	return f.checkIdle(ctx, suffixMoving+f.key)
}

// supersede gives the file the name that marks it as outdated.
func (f sourceFile) supersede(ctx context.Context) error {
	_, err := f.rename(ctx, suffixSuperseded+f.key)
	return err
}

// reinstate gives the file its name back.
func (f sourceFile) reinstate(ctx context.Context) error {
	_, err := f.rename(ctx, "")
	return err
}

// restore is reinstate for an aborted move. It adds a note rather than wait for a file server.
func (f sourceFile) restore(ctx context.Context, r *kind.Attempt) {
	found, err := f.rename(ctx, "")
	if err != nil || !found {
		r.Note("%s is unavailable: if its name now ends in %s, rename it back", f.Path, f.key)
	}
}

// Package offsite copies backups to a remote and reads them there, as docs/development/backups.md specifies. No remote file is
// changed, so its oldest version is the genuine one. The remote is untrusted: only names of the expected form are used.
package offsite

import (
	"context"
	"io"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/rclone"
)

// Root is the directory of this format in a remote.
const Root = "virtlvm-1"

// Store lists, reads and writes the files of a remote. rclone.Session implements it.
type Store interface {
	Dirs(ctx context.Context, dir string) ([]rclone.File, error)
	Files(ctx context.Context, dir string) ([]rclone.File, error)
	Read(ctx context.Context, f rclone.File, offset, length int64) ([]byte, error)
	Write(ctx context.Context, name string, size int64, content io.Reader) error
	Delete(ctx context.Context, name string) error
	Flush() error
}

// Remote is an open remote.
type Remote struct {
	Store
	Path string
}

// With calls use while a remote is open.
func With(ctx context.Context, remote rclone.Remote, use func(Remote) error) error {
	session, err := remote.Open(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	return use(Remote{Store: session, Path: remote.Path})
}

// put writes a file with one line. Not every remote can store an empty one.
func (r Remote) put(ctx context.Context, name, line string) error {
	return r.Write(ctx, name, int64(len(line)+1), strings.NewReader(line+"\n"))
}

func refuse(format string, args ...any) error { return api.Errorf(api.KindBadRequest, format, args...) }

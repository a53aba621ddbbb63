package withvolumes

import (
	"context"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/hostfile"
)

// fileStore keeps a copy in a file. libvirt needs the final name before the migration has succeeded, so an empty file
// next to it marks it as incomplete until then.
type fileStore struct {
	deps.Deps
	request
}

func (s fileStore) part() hostfile.File { return s.Copy.File.Part(s.Key) }

func (s fileStore) marker() hostfile.Target {
	t := s.Copy.File
	t.Path += ".incomplete"
	return t
}

// ensure creates a temporary file unless an earlier request has done so.
func (s fileStore) ensure(ctx context.Context, t hostfile.Target, size int64) error {
	f, err := s.Files.StatResolved(ctx, t.Part(s.Key).Path)
	if deps.IsNotFound(err) {
		return s.Files.Create(ctx, t, s.Key, size, nil)
	}
	if err == nil && f.Size < size {
		return deps.BadRequest("%s is truncated; repeat the command", f.Path)
	}
	return err
}

func (s fileStore) open(ctx context.Context) error {
	switch {
	case s.Copy.Exists || !s.Create:
		return nil
	case s.Copy.Mirrored && s.Copy.Format != deps.FormatRaw:
		return s.ensure(ctx, s.Copy.File, 0)
	}
	return s.ensure(ctx, s.Copy.File, s.Copy.Size)
}

func (s fileStore) read(ctx context.Context, offset, length int64) (_ []byte, err error) {
	f := s.part()
	if s.Copy.Exists {
		if f, err = s.Files.StatResolved(ctx, s.Copy.File.Path); err != nil {
			return nil, err
		}
	}
	return s.Files.Read(ctx, f, offset, length)
}

func (s fileStore) write(ctx context.Context, offset int64, data []byte) error {
	return s.Files.Write(ctx, s.Copy.File, s.Key, offset, data)
}

func (s fileStore) seal(ctx context.Context) error {
	if !s.Copy.Template {
		if err := s.ensure(ctx, s.marker(), 0); err != nil {
			return err
		}
	}
	return s.Files.Commit(ctx, s.Copy.File, s.Key)
}

// modified counts a file that cannot be examined as modified.
func (s fileStore) modified(ctx context.Context) (bool, error) {
	f, err := s.Files.StatResolved(ctx, s.Copy.File.Path)
	marker, unmarked := s.Files.StatResolved(ctx, s.marker().Part(s.Key).Path)
	return err != nil || unmarked != nil || f.Modified > marker.Modified, nil
}

func (s fileStore) commit(ctx context.Context) error { return s.Files.Discard(ctx, s.marker(), s.Key) }

func (s fileStore) discard(ctx context.Context) (string, error) {
	if s.Copy.Template {
		if _, err := s.Files.StatResolved(ctx, s.Copy.File.Path); !deps.IsNotFound(err) {
			return keptTemplate(s.Copy), s.Files.Remove(ctx, s.part())
		}
	}
	if note, err := (dest.File{Deps: s.Deps, Key: s.Key, Target: s.Copy.File}).Discard(ctx); note != "" || err != nil {
		return note, err
	}
	return dest.File{Deps: s.Deps, Key: s.Key, Target: s.marker()}.Discard(ctx)
}

package withvolumes

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
)

// fileStore keeps a copy in a file. libvirt needs the final name before the migration has succeeded, so an empty file
// next to it marks it as incomplete until then.
type fileStore struct {
	deps.Deps
	request
}

// part returns the temporary file that receives the data until the copy is sealed.
func (s fileStore) part() hostfile.File { return s.Copy.File.Part(s.Key) }

// marker returns the target whose temporary file marks the copy as incomplete. It never gets its final name.
func (s fileStore) marker() hostfile.Target {
	marker := s.Copy.File
	marker.Path += ".incomplete"
	return marker
}

// ensurePart creates the temporary file of a target unless an earlier request has done so.
func (s fileStore) ensurePart(ctx context.Context, target hostfile.Target, size int64) error {
	file, err := s.Files.StatResolved(ctx, target.Part(s.Key).Path)
	if inventory.IsGone(err) {
		return s.Files.Create(ctx, target, s.Key, size, nil)
	}
	if err != nil {
		return err
	}
	if file.Size < size {
		return refuse.BadRequest("%s is truncated; repeat the command", file.Path)
	}
	return nil
}

func (s fileStore) open(ctx context.Context) error {
	if s.Copy.Exists || !s.Create {
		return nil
	}

	growsAsFilled := s.Copy.Mirrored && s.Copy.Format != storage.Raw
	if growsAsFilled {
		return s.ensurePart(ctx, s.Copy.File, 0)
	}
	return s.ensurePart(ctx, s.Copy.File, s.Copy.Size)
}

func (s fileStore) read(ctx context.Context, offset, length int64) ([]byte, error) {
	if !s.Copy.Exists {
		return s.Files.Read(ctx, s.part(), offset, length)
	}

	template, err := s.Files.StatResolved(ctx, s.Copy.File.Path)
	if err != nil {
		return nil, err
	}
	return s.Files.Read(ctx, template, offset, length)
}

func (s fileStore) write(ctx context.Context, offset int64, data []byte) error {
	return s.Files.Write(ctx, s.Copy.File, s.Key, offset, data)
}

// seal gives the file its final name. A disk gets its marker first.
func (s fileStore) seal(ctx context.Context) error {
	if !s.Copy.Template {
		if err := s.ensurePart(ctx, s.marker(), 0); err != nil {
			return err
		}
	}
	return s.Files.Commit(ctx, s.Copy.File, s.Key)
}

// modified compares the file's modification time with its marker's. A file that cannot be examined counts as modified.
func (s fileStore) modified(ctx context.Context) (bool, error) {
	file, fileErr := s.Files.StatResolved(ctx, s.Copy.File.Path)
	marker, markerErr := s.Files.StatResolved(ctx, s.marker().Part(s.Key).Path)
	cannotTell := fileErr != nil || markerErr != nil
	return cannotTell || file.Modified > marker.Modified, nil
}

// commit removes the marker.
func (s fileStore) commit(ctx context.Context) error { return s.Files.Discard(ctx, s.marker(), s.Key) }

func (s fileStore) discard(ctx context.Context) (api.Text, error) {
	if s.Copy.Template {
		_, err := s.Files.StatResolved(ctx, s.Copy.File.Path)
		mayBeSealed := !inventory.IsGone(err)
		if mayBeSealed {
			return keptTemplateNote(s.Copy), s.Files.Remove(ctx, s.part())
		}
	}

	note, err := dest.File{Deps: s.Deps, Key: s.Key, Target: s.Copy.File}.Discard(ctx)
	if err != nil || note.Message != "" { // the file may remain, so its marker must too
		return note, err
	}
	return dest.File{Deps: s.Deps, Key: s.Key, Target: s.marker()}.Discard(ctx)
}

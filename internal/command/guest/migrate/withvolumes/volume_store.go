package withvolumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/disk/storage"
)

// volumeStore keeps a copy in a managed volume. The command is not in this host's journal, so its hold is released as
// abandoned from time to time, and open renews it. A source that fails therefore leaves nothing locked.
type volumeStore struct {
	deps.Deps
	request
}

func (s volumeStore) volume(tags ...string) dest.Volume {
	v := dest.NewVolume(s.Deps, s.work(), s.Copy.Volume, append(tags, s.Copy.Tags...)...)
	v.Properties, v.KeepSize = s.Copy.Properties, true // the guest may be running on it
	v.Drop = []string{tagArriving + s.Key}
	return v
}

// device returns the path of the volume while the command holds it.
func (s volumeStore) device() (string, error) {
	for _, h := range s.Engine.HoldsBy(s.work().Owner()) {
		if h.Name == s.Copy.Volume && h.Phase == model.PhaseHeld {
			return device(s.Deps, h.Volume), nil
		}
	}
	return "", deps.Undetermined("command %s no longer holds %s", s.Key, s.Copy.Volume)
}

// own returns the volume if the command created it.
func (s volumeStore) own(ctx context.Context) (v model.Volume, complete bool, err error) {
	state, v, err := s.volume().State(ctx)
	if err == nil && state == dest.Absent {
		err = api.NewError(api.KindNotFound, s.Copy.Volume+" was removed or replaced during the copy")
	}
	return v, err == nil && state != dest.Incomplete, err
}

func (s volumeStore) open(ctx context.Context) error {
	if _, err := s.device(); err == nil {
		return nil
	}
	if s.Copy.Exists {
		_, err := s.Engine.Acquire(ctx, s.work(), s.Copy.Volume, model.RoleBacking)
		return err
	}
	if !s.Create {
		if _, _, err := s.own(ctx); err != nil {
			return err
		}
	}
	// An existing volume is accepted only if it is this command's and incomplete.
	_, err := s.volume().Create(ctx, dest.Spec{Format: s.Copy.Format, Size: s.Copy.Space})
	return err
}

// access calls do with the device. An error is retryable if the hold has ended meanwhile.
func (s volumeStore) access(do func(path string) error) error {
	path, err := s.device()
	if err == nil {
		err = do(path)
	}
	if _, lost := s.device(); err != nil {
		return cmp.Or(lost, fmt.Errorf("cannot access %s: %w", s.Copy.Volume, err))
	}
	return nil
}

func (s volumeStore) read(ctx context.Context, offset, length int64) (data []byte, err error) {
	err = s.access(func(path string) (err error) {
		data, err = storage.Read(ctx, path, storage.Range{Offset: offset, Length: length})
		return err
	})
	return data, err
}

func (s volumeStore) write(_ context.Context, offset int64, data []byte) error {
	return s.access(func(path string) error {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = f.WriteAt(data, offset)
		return errors.Join(err, f.Sync(), f.Close())
	})
}

func (s volumeStore) seal(ctx context.Context) error {
	v, _, err := s.own(ctx)
	if err != nil {
		return err
	}
	if s.Copy.Template {
		lost, err := s.volume(model.TagShared).Commit(ctx)
		if lost != "" {
			return deps.InUse("%s", lost)
		}
		return err
	}
	// A recovery can complete the volume without knowing its tags.
	if err := s.Engine.Retag(ctx, s.work(), v, append([]string{tagArriving + s.Key}, s.Copy.Tags...), nil); err != nil {
		return err
	}
	// libvirt requires the device to exist before it calls the prepare hook.
	if err = s.open(ctx); err == nil {
		s.Engine.RetainVolume(ctx, s.work(), v)
	}
	return err
}

// modified relies on the hook, which starts no guest from an incomplete volume.
func (s volumeStore) modified(ctx context.Context) (bool, error) { return s.complete(ctx) }

// complete reports whether the volume exists and has been committed.
func (s volumeStore) complete(ctx context.Context) (bool, error) {
	_, complete, err := s.own(ctx)
	if deps.IsNotFound(err) {
		return false, nil
	}
	return complete, err
}

func (s volumeStore) commit(ctx context.Context) error {
	_, err := s.volume().Commit(ctx) // the disk may have been moved or deleted since
	return err
}

func (s volumeStore) discard(ctx context.Context) (string, error) {
	complete, err := s.complete(ctx)
	if err != nil {
		return "", err
	}
	if complete && s.Copy.Template {
		return keptTemplate(s.Copy), nil
	}
	return s.volume().Discard(ctx)
}

func keptTemplate(c replica) string {
	return "; the template " + c.name() + " is kept for the next attempt"
}

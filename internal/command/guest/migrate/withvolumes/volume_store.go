package withvolumes

import (
	"context"
	"errors"
	"fmt"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
)

// volumeStore keeps a copy in a managed volume. The command is not in this host's journal, so its hold is released as
// abandoned from time to time, and open renews it. A source that fails therefore leaves nothing locked.
type volumeStore struct {
	deps.Deps
	request
}

// destination returns the copy as a new volume of the command, which gets the extra tags besides those of the plan.
func (s volumeStore) destination(extraTags ...string) dest.Volume {
	volume := dest.NewVolume(s.Deps, s.work(), s.Copy.Volume, append(extraTags, s.Copy.Tags...)...)
	volume.Properties = s.Copy.Properties
	volume.KeepSize = true // the guest may be running on it
	volume.Drop = []string{model.TagArriving + s.Key}
	return volume
}

// device returns the path of the volume while the command holds it.
func (s volumeStore) device() (string, error) {
	for _, hold := range s.Engine.HoldsBy(s.work().ID()) {
		if hold.Name == s.Copy.Volume && hold.Phase == model.PhaseHeld {
			return device(s.Deps, hold.Volume), nil
		}
	}
	return "", refuse.Undetermined("command %s no longer holds %s", s.Key, s.Copy.Volume)
}

// own returns the volume if the command created it, and an error of the kind "not found" otherwise.
func (s volumeStore) own(ctx context.Context) (volume model.Volume, complete bool, err error) {
	state, volume, err := s.destination().State(ctx)
	if err != nil {
		return volume, false, err
	}
	if state == dest.Absent {
		return volume, false, api.NewError(api.KindNotFound, s.Copy.Volume+" was removed or replaced during the copy")
	}
	return volume, state != dest.Incomplete, nil
}

func (s volumeStore) open(ctx context.Context) error {
	if _, err := s.device(); err == nil {
		return nil // the command still holds it
	}
	if s.Copy.Exists {
		_, err := s.Engine.Acquire(ctx, s.work(), s.Copy.Volume, model.RoleBacking)
		return err
	}

	spec := dest.Spec{Format: s.Copy.Format, Size: s.Copy.Space}
	if !s.Create { // a new volume would lack what has already been sent
		spec.Format = "" // zeroing the end of a raw disk again would erase some of that
		if _, _, err := s.own(ctx); err != nil {
			return err
		}
	}
	// An existing volume is accepted only if it is this command's and incomplete.
	_, err := s.destination().Create(ctx, spec)
	return err
}

func (s volumeStore) read(ctx context.Context, offset, length int64) ([]byte, error) {
	path, err := s.device()
	if err != nil {
		return nil, s.accessError(err)
	}
	data, err := storage.Read(ctx, path, storage.Range{Offset: offset, Length: length})
	if err != nil {
		return nil, s.accessError(err)
	}
	return data, nil
}

func (s volumeStore) write(_ context.Context, offset int64, data []byte) error {
	path, err := s.device()
	if err != nil {
		return s.accessError(err)
	}
	if err := writeAndFlush(path, offset, data); err != nil {
		return s.accessError(err)
	}
	return nil
}

func writeAndFlush(path string, offset int64, data []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(data, offset)
	return errors.Join(err, file.Sync(), file.Close())
}

// accessError describes a failed read or write. The result is retryable if the hold has ended meanwhile.
func (s volumeStore) accessError(err error) error {
	if _, holdErr := s.device(); holdErr != nil {
		return holdErr
	}
	return fmt.Errorf("cannot access %s: %w", s.Copy.Volume, err)
}

func (s volumeStore) seal(ctx context.Context) error {
	volume, _, err := s.own(ctx)
	if err != nil {
		return err
	}
	if s.Copy.Template {
		return s.commitTemplate(ctx)
	}

	// The volume gets its final tags now, so that a recovery can complete it without knowing them.
	add := append([]string{model.TagArriving + s.Key}, s.Copy.Tags...)
	if err := s.Engine.Retag(ctx, s.work(), volume, add, nil); err != nil {
		return err
	}

	// libvirt requires the device to exist before it calls the prepare hook.
	if err := s.open(ctx); err != nil {
		return err
	}
	s.Engine.RetainVolume(ctx, s.work(), volume)
	return nil
}

// commitTemplate marks the volume as a complete template.
func (s volumeStore) commitTemplate(ctx context.Context) error {
	lost, err := s.destination(model.TagShared).Commit(ctx)
	if lost != "" {
		return refuse.InUse("%s", lost)
	}
	return err
}

// modified relies on the hook, which starts no guest from an incomplete volume.
func (s volumeStore) modified(ctx context.Context) (bool, error) { return s.isComplete(ctx) }

// isComplete reports whether the volume exists and has been committed.
func (s volumeStore) isComplete(ctx context.Context) (bool, error) {
	_, complete, err := s.own(ctx)
	if inventory.IsGone(err) {
		return false, nil
	}
	return complete, err
}

func (s volumeStore) commit(ctx context.Context) error {
	_, err := s.destination().Commit(ctx) // the disk may have been moved or deleted since
	return err
}

func (s volumeStore) discard(ctx context.Context) (api.Text, error) {
	complete, err := s.isComplete(ctx)
	if err != nil {
		return api.Text{}, err
	}
	if complete && s.Copy.Template {
		return keptTemplateNote(s.Copy), nil
	}
	return s.destination().Discard(ctx)
}

func keptTemplateNote(template replica) api.Text {
	return api.Textf("the template %s is kept for the next attempt", template.name())
}

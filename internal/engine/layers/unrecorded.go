package layers

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// If libvirt crashes between a pivot or snapshot and its record, it takes the operation for failed, while QEMU continues on the
// new image. A start, migration or backup would then use the old one. QEMU's own image locks reveal that, so the switch stays open.

func unrecordedTopic(uuid string) string { return "images of " + uuid }

func unrecordedAlarm(d *domain.Domain, image model.ImageName) *alarm.Problem {
	return alarm.UnrecordedImage.Raise(alarm.About{Guest: d.Name, UUID: d.UUID, Name: image.String()})
}

// CheckRecorded fails if a running guest writes an image that libvirt does not know.
func (gu *Guard) CheckRecorded(uuid string) error {
	if err := gu.checkNoAlarm(uuid); err != nil {
		return err
	}
	return gu.checkInherited(uuid)
}

func (gu *Guard) checkNoAlarm(uuid string) error {
	if problem := gu.Health.Problem(unrecordedTopic(uuid)); problem != "" {
		return api.NewError(api.KindHeld, problem)
	}
	return nil
}

// ForgetUnrecorded clears the alarms of guests that have stopped and released their volumes. The open switch then protects them.
func (gu *Guard) ForgetUnrecorded() {
	keep := map[string]bool{}
	for _, h := range gu.Holds.Where(func(h model.Hold) bool { return h.Attempt.Seen }) {
		keep[unrecordedTopic(h.Owner)] = true
	}
	gu.Health.ClearExcept(unrecordedTopic(""), keep)
	gu.forgetFollowed()
}

// compareWithQEMU raises or clears the alarm for a guest on which libvirt has finished all operations, and fails while it is raised.
//
// QEMU releases its locks before it exits, so the absence of a lock counts only if QEMU answers afterwards. Unless it has done so
// for all images, which confirmed lists, the alarm stays as it is and the images are returned.
func (gu *Guard) compareWithQEMU(
	ctx context.Context, d *domain.Domain, pid int, confirmed []model.ImageName,
) (unconfirmed []model.ImageName, _ error) {
	images, err := gu.abandoned(ctx, d)
	if err != nil {
		return nil, err
	}
	written, found, err := gu.findWritten(pid, images)
	if err != nil {
		return nil, err
	}
	if found {
		gu.Health.Set(unrecordedTopic(d.UUID), unrecordedAlarm(d, written))
		return nil, gu.checkNoAlarm(d.UUID)
	}

	isNew := func(image model.ImageName) bool { return !slices.Contains(confirmed, image) }
	if slices.ContainsFunc(images, isNew) {
		return images, nil
	}
	gu.Health.Set(unrecordedTopic(d.UUID))
	return nil, nil
}

// abandoned returns the announced images that are in none of the disks and jobs of a guest.
func (gu *Guard) abandoned(ctx context.Context, d *domain.Domain) (images []model.ImageName, _ error) {
	for _, listed := range gu.carriers(d) {
		carrier, err := gu.Resolver.Catalog.ResolveName(ctx, listed.Name())
		if inventory.IsGone(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		for _, s := range carrier.Switches() {
			if s.Guest == d.UUID && !gu.uses(d, s.To) {
				images = append(images, s.To)
			}
		}
	}
	return images, nil
}

// uses reports whether an image is in one of the disks or jobs of a guest.
func (gu *Guard) uses(d *domain.Domain, image model.ImageName) bool {
	_, depth := gu.DiskWith(d, image)
	return depth >= 0 || gu.Writes(d, image)
}

// findWritten returns the first of some images that a QEMU process has locked for writing.
func (gu *Guard) findWritten(pid int, images []model.ImageName) (_ model.ImageName, found bool, _ error) {
	for _, image := range images {
		written, err := gu.isWriteLocked(pid, image)
		if err != nil {
			return "", false, fmt.Errorf("cannot determine whether QEMU writes %s: %w", image, err)
		}
		if written {
			return image, true, nil
		}
	}
	return "", false, nil
}

func (gu *Guard) isWriteLocked(pid int, image model.ImageName) (bool, error) {
	name := image.String()
	if !path.IsAbs(name) {
		name = "/dev/" + name
	}
	locked, err := gu.Guests.WriteLocked(pid)
	if errors.Is(err, fs.ErrNotExist) { // QEMU has just ended
		return false, nil
	}
	if err != nil {
		return false, err
	}
	found, err := locked.Contains(name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // NFS can deny root
		return false, nil
	}
	return found, err
}

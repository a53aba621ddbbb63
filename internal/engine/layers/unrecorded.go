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

// CheckRecorded fails if a running guest was found to write an image that libvirt does not know.
func (gu *Guard) CheckRecorded(uuid string) error {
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
	for _, image := range images {
		written, err := gu.isWriteLocked(pid, image)
		if err != nil {
			return nil, fmt.Errorf("cannot determine whether QEMU writes %s: %w", image, err)
		}
		if written {
			gu.Health.Set(unrecordedTopic(d.UUID), alarm.UnrecordedImage.Raise(alarm.About{Guest: d.Name, UUID: d.UUID, Name: image.String()}))
			return nil, gu.CheckRecorded(d.UUID)
		}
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
			_, depth := gu.DiskWith(d, s.To)
			if s.Guest == d.UUID && depth < 0 && !gu.Writes(d, s.To) {
				images = append(images, s.To)
			}
		}
	}
	return images, nil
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

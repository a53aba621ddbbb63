package layers

import (
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// A pivot needs no daemon, and the alarm for an unrecorded image does not outlive one. So if libvirt had given up the image of a
// switch before this daemon started, QEMU may be writing it, although no alarm says so before Settle has compared the two.

// noteFollowed records that this daemon has announced the switch to an image, or has seen the guest write that image.
func (gu *Guard) noteFollowed(uuid string, image model.ImageName) {
	gu.mu.Lock()
	defer gu.mu.Unlock()
	if gu.followed == nil {
		gu.followed = map[string][]model.ImageName{}
	}
	if !slices.Contains(gu.followed[uuid], image) {
		gu.followed[uuid] = append(gu.followed[uuid], image)
	}
}

// forgetFollowed forgets the guests that have released their volumes.
func (gu *Guard) forgetFollowed() {
	gu.mu.Lock()
	guests := slices.Collect(maps.Keys(gu.followed))
	gu.mu.Unlock()
	gone := slices.DeleteFunc(guests, func(uuid string) bool { return len(gu.Holds.HoldsBy(uuid)) > 0 })

	gu.mu.Lock()
	defer gu.mu.Unlock()
	for _, uuid := range gone {
		delete(gu.followed, uuid)
	}
}

// inherited returns the new images of a guest's switches that this daemon has not followed. It runs no program.
func (gu *Guard) inherited(uuid string) (images []model.ImageName) {
	for _, h := range gu.Holds.HoldsBy(uuid) {
		for _, s := range gu.Resolver.Catalog.Latest(h.Target()).Switches() {
			if s.Guest == uuid {
				images = append(images, s.To)
			}
		}
	}

	gu.mu.Lock()
	defer gu.mu.Unlock()
	return slices.DeleteFunc(images, func(image model.ImageName) bool { return slices.Contains(gu.followed[uuid], image) })
}

// endedUnexamined reports whether a guest has stopped with an inherited switch that libvirt has given up.
func (gu *Guard) endedUnexamined(d *domain.Domain) bool {
	return slices.ContainsFunc(gu.inherited(d.UUID), func(image model.ImageName) bool { return !gu.Writes(d, image) })
}

// checkInherited fails if QEMU writes the image of an inherited switch without libvirt's knowledge.
func (gu *Guard) checkInherited(uuid string) error {
	images := gu.inherited(uuid)
	if len(images) == 0 {
		return nil
	}
	now, err := gu.Guests.Observe()
	guest := now.ByUUID[uuid]
	if err != nil || guest.Alive != running.Alive {
		return err
	}
	d, err := domain.ParseStatus(guest.XML)
	if err != nil {
		return err
	}

	images = slices.DeleteFunc(images, func(image model.ImageName) bool { return gu.uses(d, image) })
	image, found, err := gu.findWritten(guest.PID, images)
	if err != nil || !found {
		return err
	}
	return api.NewError(api.KindHeld, alarm.Line(unrecordedAlarm(d, image).On(gu.Host)))
}

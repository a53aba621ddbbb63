package lookup

import (
	"cmp"
	"fmt"
	"slices"

	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// DiskChanges describes how the disks of the guests that run here differ from their definitions, by guest name. It leaves
// out removable media, and guests that cannot be read or are starting or migrating.
func (h Host) DiskChanges() map[string][]string {
	defined, _ := h.Definitions() //nolint:errcheck // the engine reports what is unreadable
	now, _ := h.Guests.Observe()  //nolint:errcheck // the engine reports what is unreadable
	return h.DiskChangesOf(defined, now)
}

// DiskChangesOf is DiskChanges for guests that the caller has read.
func (h Host) DiskChangesOf(defined []*domain.Domain, now running.Snapshot) map[string][]string {
	all := map[string][]string{}
	for _, dom := range defined {
		g := now.ByUUID[dom.UUID]
		if g.Alive != running.Alive || hasAsyncJob(g) || dom.Err != nil {
			continue
		}
		live, err := domain.ParseStatusCached(g.XML)
		if err != nil {
			continue
		}
		if changes := h.diskChanges(live, dom); len(changes) > 0 {
			all[dom.Name] = changes
		}
	}
	return all
}

func (h Host) diskChanges(live, defined *domain.Domain) (changes []string) {
	used := h.topImages(live)
	next := h.topImages(defined)
	for _, d := range defined.Disks {
		if d.Transient || d.Source.Optional { // libvirt replaces or drops it at the start
			delete(used, d.Target)
			delete(next, d.Target)
		}
	}
	for target, image := range used {
		if next[target] == "" {
			changes = append(changes, fmt.Sprintf("%s (%s) is attached, but not in the definition", target, image))
		} else if next[target] != image {
			changes = append(changes, fmt.Sprintf("%s is %s, but %s in the definition", target, image, next[target]))
		}
	}
	for target, image := range next {
		if used[target] == "" {
			changes = append(changes, fmt.Sprintf("%s (%s) is in the definition, but not attached", target, image))
		}
	}
	slices.Sort(changes)
	return changes
}

// topImages describes the disks of a guest, by target.
func (h Host) topImages(guest *domain.Domain) map[string]string {
	images := map[string]string{}
	for _, d := range h.Disks(guest) {
		images[d.Target] = cmp.Or(d.Top(), "a network disk")
	}
	return images
}

package api

import "slices"

// RouteClusterGuest describes one guest of RouteClusterGuests.
const RouteClusterGuest = "/v1/cluster/guests/show" // GET ?guest=NAME|UUID -> ClusterGuest

// GuestFilter restricts a list of guests. The zero value admits all.
type GuestFilter struct {
	// Guest is a name or a UUID. The daemons then read only that guest.
	Guest string
	// Tags must all be among those of a guest.
	Tags []string
}

// Names reports whether the filter admits a guest with the right tags.
func (f GuestFilter) Names(name, uuid string) bool {
	return f.Guest == "" || f.Guest == name || f.Guest == uuid
}

// Admits reports whether a guest passes the filter.
func (f GuestFilter) Admits(name, uuid string, tags []string) bool {
	lacksTag := slices.ContainsFunc(f.Tags, func(tag string) bool { return !slices.Contains(tags, tag) })
	return f.Names(name, uuid) && !lacksTag
}

// Entries removes from a directory the guests that the filter does not admit.
func (f GuestFilter) Entries(all GuestDirectory) GuestDirectory {
	all.Guests = slices.DeleteFunc(all.Guests, func(g GuestEntry) bool { return !f.Admits(g.Name, g.UUID, g.Tags) })
	return all
}

// Guests removes from a list the guests that the filter does not admit.
func (f GuestFilter) Guests(all ClusterGuests) ClusterGuests {
	all.Guests = slices.DeleteFunc(all.Guests, func(g ClusterGuest) bool { return !f.Admits(g.Name, g.UUID, g.Tags) })
	return all
}

// VolumeFilter has the parameters of RouteVolumes.
type VolumeFilter struct {
	// VG is the only volume group, unless it is empty.
	VG string
	// GuestUUID selects the volumes whose tags name that guest, unless it is empty. It implies Brief.
	GuestUUID string
	// Brief omits what only the leases, the devices and the images can tell.
	Brief bool
	// Purposes asks all hosts for the purpose, guest and target of each volume.
	Purposes bool
}

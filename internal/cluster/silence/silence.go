// Package silence decides what a command may do although a live host does not answer.
//
// Such a host still runs and starts guests, and its administrator can define others. Only the shared storage binds it: it cannot
// start a registered guest without the lock of the record, and it follows the record before it does. A command may therefore go on
// only with what the storage attributes to a registered guest, under the exclusive locks of the record and of all its volumes.
//
// The host's last profile can only refuse, for the names and volumes of its unregistered guests and for its saved guests. Without a
// profile, those are unknown, and the command waits. So does anything that is not attributed. Each refusal names the missing fact.
package silence

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/san/lease"
)

// Engine lists and locks volumes.
type Engine interface {
	ManagedVolumes(ctx context.Context) ([]model.Volume, error)
	CachedTagged(tag string) []model.Volume
	LastHolder(ctx context.Context, v model.Volume) (string, error)
	HoldsOf(id model.VolumeID) []model.Hold
	HoldsBy(owner string) []model.Hold
	AcquireAll(ctx context.Context, w activation.Owner, vols []model.Volume) error
}

// Registry has the registered guests as this host has last read them.
type Registry interface {
	Entries() []registration.Entry
	Registered(guest string) bool
	Rescan(ctx context.Context)
	Hosts(ctx context.Context, vg string) (map[int]lease.Host, error)
}

// Judge applies the rule on one host.
type Judge struct {
	Local    lookup.Host
	Engine   Engine
	Registry Registry
	Locks    lookup.Locks
	Records  func() record.Store
	Profiles profile.Store
	// DiscardsMemory is set by a command that gives up the saved memory of its guest anyway.
	DiscardsMemory bool
}

// silentHost is a live host that has not answered.
type silentHost struct {
	name    string
	reason  error
	profile profile.Profile
}

// waits returns the error of a command that needs a fact which only the host has.
func (h silentHost) waits(format string, args ...any) error {
	return api.Errorf(api.KindUnknown, "cannot ask %s (%s), and %s; see %s",
		h.name, api.OneLine(executor.PeerMessage(h.reason)), api.Textf(format, args...), api.Advise("virtlvm host list"))
}

// silentHosts are sorted by name.
type silentHosts []silentHost

func (all silentHosts) find(name string) (silentHost, bool) {
	i := slices.IndexFunc(all, func(h silentHost) bool { return h.name == name })
	if i < 0 {
		return silentHost{}, false
	}
	return all[i], true
}

// recall returns the hosts with their profiles. It fails for a host whose unregistered guests are unknown.
func (j Judge) recall(silent map[string]error) (silentHosts, error) {
	var all silentHosts
	for _, name := range slices.Sorted(maps.Keys(silent)) {
		host := silentHost{name: name, reason: silent[name]}
		host.profile, _ = j.Profiles.Profile(name)
		switch {
		case api.Answered(host.reason): // it knows that its own guests are in doubt
			return nil, host.waits("its unregistered guests are unknown")
		case !host.profile.Has(profile.PartGuests):
			return nil, host.waits("%s has no profile of it that lists its unregistered guests", j.Local.Name)
		}
		all = append(all, host)
	}
	return all, nil
}

// guestsOf returns the guests in a host's profile, except those that have been registered or deleted since.
func (j Judge) guestsOf(host silentHost, matches func(volume.ReportedGuest) bool) []volume.ReportedGuest {
	notices := j.Engine.CachedTagged(model.TagDeleted + host.name)
	return slices.DeleteFunc(slices.Clone(host.profile.Guests), func(g volume.ReportedGuest) bool {
		isNotice := func(record model.Volume) bool { return record.HasTag(model.TagRecord + g.UUID) }
		return !matches(g) || j.Registry.Registered(g.UUID) || slices.ContainsFunc(notices, isNotice)
	})
}

// warn says that the plan or the result rests on the profiles of the hosts.
func (all silentHosts) warn(ctx context.Context) {
	for _, host := range all {
		api.Warn(ctx, api.WarnNotChecked, host.name,
			"%s does not answer, so its unregistered guests were checked only as it last reported them", host.name)
	}
}

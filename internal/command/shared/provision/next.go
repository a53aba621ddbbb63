package provision

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/ha"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/locate"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/platform"
)

// FollowUp is what happens to a new guest once it is defined.
type FollowUp struct {
	Guest     string
	HA, Start bool
}

// Requests returns the commands for newvolumes.Product.Next.
func (f FollowUp) Requests() (next []api.CommandRequest) {
	if f.HA {
		next = append(next, command.NewRequest(api.KindHAEnable, "", api.HAArgs{Guest: f.Guest}))
	}
	if f.Start {
		next = append(next, command.NewRequest(api.KindGuestStart, "", api.StartArgs{Guest: f.Guest}))
	}
	return next
}

// Explain adds the automatic restart and the state of the guest to a description.
func (f FollowUp) Explain(d *command.Description) {
	guest := command.GuestObject(f.Guest, "")
	if f.HA {
		d.Change(guest, "automatic restart", "", "on")
	}
	state := command.StateOn("")
	if f.Start {
		state = "running"
	}
	d.Change(guest, api.PropertyState, "", state)
}

// CheckNetworks refuses values of --network that contradict each other.
func CheckNetworks(networks []string) error {
	if len(networks) > 1 && slices.Contains(networks, NoNetwork) {
		return refuse.BadRequest("--network none cannot be combined with another network")
	}
	return nil
}

// CheckRestart refuses automatic restart for a new guest in a VG whose hosts could not provide it.
func (k Base) CheckRestart(ctx context.Context, vg string) error {
	// ha.enable repeats the warnings.
	return k.Restarts().CheckWatchdogs(api.WithWarnings(ctx, func(api.Warning) {}), vg, func(string) bool { return true })
}

// CheckMemory refuses a new guest that is to be started, but for whose memory, in bytes, no host has room.
func (k Base) CheckMemory(ctx context.Context, c Cluster, name, uuid string, memory int64) error {
	choice := k.Placement().Survey(ctx, k.Peers, c.Names, bareGuest(c.Hosts[0].Type, uuid, memory)).Choose(0, placement.Rules{})
	if choice.Host == "" {
		return refuse.Unsupported("cannot start guest %s on %s; specify less memory, or omit --start", name, choice)
	}
	return nil
}

// bareGuest returns a guest that needs only memory. It stands for a new one, whose disks do not exist yet.
func bareGuest(domainType, uuid string, memory int64) placement.Guest {
	const format = "<domain type='%s'><name>%[2]s</name><uuid>%[2]s</uuid><memory unit='b'>%d</memory></domain>"
	return placement.Guest{Name: uuid, Definition: fmt.Appendf(nil, format, domainType, uuid, memory)}
}

// ExplainStart gives the warnings about memory that the start of a new guest would give. vg is that of its record.
func (k Base) ExplainStart(ctx context.Context, f FollowUp, uuid, vg string, definition []byte) error {
	if !f.Start || command.IsSubmitted(ctx) {
		return nil
	}
	size, err := placement.ResidentOf(definition)
	if err != nil {
		return err
	}
	bare := bareGuest(platform.NeedsOf(definition).Type, uuid, size.Memory)
	survey := k.Placement().Survey(ctx, k.Peers, locate.Locator{Deps: k.Deps}.LiveHosts(ctx).Names, bare)
	host := survey.Host(survey.Choose(0, placement.Rules{}).Host)
	if host == nil {
		return nil
	}
	host.Fits[0].WarnOfOvercommit(ctx, f.Guest, host.Host)

	change := ha.Change{Moves: []ha.Move{{Resident: host.Fits[0].Resident(), To: host.Host}}}
	if f.HA {
		record := &registration.Guest{HA: &registration.Policy{MaxRestarts: 1}}
		record.Definition.XML = string(bare.Definition)
		record.Definition.Digest = fmt.Sprint(uuid, size.Memory)
		change.Created = &registration.Entry{UUID: uuid, Name: f.Guest, Guest: record}
		change.Created.Volume.VG = vg
	}
	k.Restarts().WarnOfUnprotected(ctx, change)
	return nil
}

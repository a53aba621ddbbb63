package admin

import (
	"fmt"

	"virtlvm/internal/api"
)

// seedTarget returns that of the cloud-init seed of a guest, or "".
func (a *administrator) seedTarget(g *guest) string {
	defined := find(a.state.Hosts[g.home].Defined, g.uuid)
	if defined == nil {
		return ""
	}
	for _, d := range defined.Disks {
		if a.isSeed(g.home, g.uuid, d.Target) {
			return d.Target
		}
	}
	return ""
}

// acceptSeed gives the model the content that a command has written to the seed of a guest, if it has one.
func (a *administrator) acceptSeed(g *guest) {
	target := a.seedTarget(g)
	if target == "" {
		return
	}
	seed := find(a.state.Hosts[g.home].Defined, g.uuid).Disk(target)
	written, err := a.state.read(*seed)
	must(err)
	if g.disks[target] == nil { // a clone can get a seed that its source lacks
		g.disks[target] = &disk{owner: g, noSnapshot: seed.NoSnapshot}
	}
	g.disks[target].content = written
}

// readdress gives a guest another address, which must change no other disk than its seed, and checks that a repetition changes nothing.
func (a *administrator) readdress(g *guest) {
	addresses := []string{fmt.Sprintf("192.0.2.%d/24", pick(a, []int{20, 21, 22}))}
	args := api.GuestSetArgs{Guest: g.name}
	args.IPs = &addresses
	if !command(a, api.KindGuestSet, args, func(api.GuestSetResult, api.Command) { a.acceptSeed(g) }) {
		return
	}
	command(a, api.KindGuestSet, args, func(r api.GuestSetResult, _ api.Command) {
		if len(r.Changes) > 0 {
			violated("a repeated address changed %s: %v", g.name, r.Changes)
		}
	})
}

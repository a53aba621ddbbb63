package cluster

import (
	"virtlvm/internal/api"
	"virtlvm/internal/peer"
)

// RefusedRelease is the value of Host.Release for 0.4.0. No call from or to such a host succeeds.
const RefusedRelease = "e7d4ad82"

// checkReleases does what package peer does on both sides of a call.
func (p peers) checkReleases(host string) error {
	refused := api.Version{Version: "0.4.0"}
	if other := p.d.c.Hosts[host]; other != nil && other.Release.Get() == RefusedRelease {
		return refused.CheckRelease(host)
	}
	if p.d.Host.Release.Get() == RefusedRelease {
		return &peer.RemoteError{Peer: host, Err: api.NewError(api.KindUnreachable, refused.CheckRelease(p.d.Host.Name).Error())}
	}
	return nil
}

package cluster

import (
	"virtlvm/internal/api"
	"virtlvm/internal/peer"
)

// RefusedRelease is the value of Host.Release for 0.5.0. No call from or to such a host succeeds.
const RefusedRelease = "ffe1012d"

// checkReleases does what package peer does on both sides of a call.
func (p peers) checkReleases(host string) error {
	if other := p.d.c.Hosts[host]; other != nil && other.Release.Get() == RefusedRelease {
		return api.Version{Version: "0.5.0"}.CheckRelease(host)
	}
	if p.d.Host.Release.Get() == RefusedRelease {
		return &peer.RemoteError{Peer: host, Err: api.NewError(api.KindUnreachable, api.RefuseUnstatedRelease(p.d.Host.Name).Error())}
	}
	return nil
}

package guestdisk

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/peer/hosts"
)

// callLibvirtVersion answers with Virt.LibraryVersion.
var callLibvirtVersion = api.PeerCall[api.None, uint64]{Path: "/v1/peer/libvirt-version"}

// Depths finds out whether all hosts can run a long backing chain.
type Depths struct {
	Host    string
	Cluster hosts.Lister
	Peers   api.Caller
	Virt    interface {
		LibraryVersion(ctx context.Context) (uint64, error)
	}
}

// PeerRoute answers the other hosts.
func (k Depths) PeerRoute() api.PeerRoute { return callLibvirtVersion.Handle(k.localVersion) }

func (k Depths) localVersion(ctx context.Context, _ string, _ api.None) (uint64, error) {
	return k.Virt.LibraryVersion(ctx)
}

// Check refuses a chain with a number of images unless every host is known to be able to run it. It asks the hosts only
// about a chain that is longer than chain.PortableDepth.
func (k Depths) Check(ctx context.Context, subject string, images int, remedy api.Text) error {
	if images <= chain.PortableDepth {
		return nil
	}
	limit, err := k.Limit(ctx)
	if limit != "" {
		return refuse.BadRequest("%s would have a backing chain of %d images, but %s; %s", subject, images, limit, remedy)
	}
	if err != nil {
		return refuse.InUse("%s would have a backing chain of %d images, and some releases of libvirt support only %d: %v; %s",
			subject, images, chain.PortableDepth, err, remedy)
	}
	return nil
}

// Limit describes a host that needs chain.PortableDepth. If it finds none, the error names a host that might.
func (k Depths) Limit(ctx context.Context) (limit string, unknown error) {
	versions, missing := hosts.Ask(ctx, hosts.All(ctx, k.Cluster, k.Host), k.Peers, callLibvirtVersion, k.localVersion, api.None{})
	for _, version := range versions {
		if chain.LimitsDepth(version.Value) {
			major := version.Value / 1_000_000
			minor := version.Value / 1_000 % 1_000
			return fmt.Sprintf("libvirt %d.%d on %s supports only %d", major, minor, version.Host, chain.PortableDepth), nil
		}
	}
	if len(missing) == 0 {
		return "", nil
	}
	first := missing[0]
	if first.Reason == hosts.Down {
		return "", fmt.Errorf("%s is down, so its release is unknown", first.Host)
	}
	return "", fmt.Errorf("cannot read the release of %s: %w", first.Host, first.Err)
}

// CheckOverlay is Check for a new overlay on a template that has a chain of some images.
func (k Depths) CheckOverlay(ctx context.Context, template string, images int) error {
	return k.Check(ctx, "an overlay on "+template, images+1, api.Textf("make a full copy instead, and use that as the template"))
}

package set

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
)

// tuning returns all settings for the disks of a guest that are on managed volumes. host is this one.
func tuning(ctx context.Context, d deps.Deps, dom *domain.Domain, host platform.Host) (domainedit.Tuning, error) {
	wanted, err := tuningOfImages(ctx, d, dom, host)
	qemus := d.Editor().AskQEMUs(ctx, dom.UUID)
	wanted.PossibleRisk = qemus.PossibleRisk()
	wanted.KnownRisk = qemus.KnownRisk()
	return wanted, err
}

// tuningOfImages is tuning without regard to the other hosts.
func tuningOfImages(ctx context.Context, d deps.Deps, dom *domain.Domain, host platform.Host) (domainedit.Tuning, error) {
	wanted := domainedit.Tuning{Caches: map[string]int64{}, Thread: host.ThreadSafeNBD()}
	for _, disk := range dom.Disks {
		if !disk.Drive() || disk.Device == "cdrom" {
			continue
		}
		_, managed, err := d.GuestDisks().VolumeOf(ctx, dom, disk)
		if err != nil {
			return wanted, refuse.TimeoutAsRefusal(err)
		}
		if !managed {
			continue
		}

		layers, err := d.Engine.Chain(ctx, disk)
		if err != nil {
			return wanted, refuse.TimeoutAsRefusal(err)
		}
		wanted.Caches[disk.Target] = definition.MetadataCache(layers...)
		if definition.Version2(layers...) {
			wanted.Version2 = append(wanted.Version2, disk.Target)
		}
	}
	return wanted, nil
}

// Untuned describes the disks on this host that would gain from tuning. Of a guest that is not registered, only the metadata
// cache counts. Other checks report what cannot be read.
func Untuned(ctx context.Context, d deps.Deps) map[string][]string {
	byGuest := map[string][]string{}
	defined, _ := d.Definitions() //nolint:errcheck // other checks report what is unreadable
	var host platform.Host
	var qemus platform.HostQEMUs
	if slices.ContainsFunc(defined, func(dom *domain.Domain) bool { return d.Registry.Registered(dom.UUID) }) {
		var err error
		host, err = d.Virt.Platform(ctx)
		tolerate.Log(ctx, "query the hardware of this host", err)
		qemus = deps.QEMUsOf(d).Ask(ctx)
	}
	for _, dom := range defined {
		t, _ := tuningOfImages(ctx, d, dom, host) //nolint:errcheck // other checks report what is unreadable
		t.PossibleRisk = d.Editor().MayRun(dom.UUID, qemus).PossibleRisk()
		t.CacheOnly = !d.Registry.Registered(dom.UUID)
		doc, _ := d.Lookup().Document(dom.Name) //nolint:errcheck // other checks report what is unreadable
		_, added, _ := domainedit.Tuned(doc, t) //nolint:errcheck // other checks report what is unreadable
		for _, target := range slices.Sorted(maps.Keys(added)) {
			text := fmt.Sprintf("guest %s: disk %s lacks: %s", message.Quote(dom.Name), target, strings.Join(added[target], ", "))
			byGuest[dom.Name] = append(byGuest[dom.Name], text)
		}
	}
	return byGuest
}

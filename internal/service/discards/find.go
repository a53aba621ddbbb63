package discards

import (
	"context"
	"errors"
	"maps"
	"slices"

	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/libvirt/running"
)

// Guest is a guest of this host that has discard settings with which a host that may run it can corrupt data.
type Guest struct {
	Name string
	// QEMUs are those of the hosts that may run it.
	QEMUs platform.HostQEMUs
	// Running and Defined list the disks that have the settings in the running guest and in its definition.
	Running, Defined []string
	// Snapshots are libvirt's own whose revert would bring the settings back.
	Snapshots []string
}

// Report is the result of Find.
type Report struct {
	Guests []Guest
	// Unknown are the hosts whose release of QEMU is unknown, if any guest has discard settings.
	Unknown []string
}

// Find examines all guests of this host, and asks the other hosts.
func (h Host) Find(ctx context.Context) (Report, error) {
	p := h.Ports()
	now, err := p.Local.Guests.Observe()
	if err != nil {
		return Report{}, err
	}
	defined, err := p.Local.Definitions()
	if err != nil {
		return Report{}, err
	}
	names := map[string]string{} // by UUID
	for _, dom := range defined {
		if dom.Err == nil { // another check reports the others
			names[dom.UUID] = dom.Name
		}
	}
	for uuid, g := range now.ByUUID {
		names[uuid] = g.Name
	}
	if len(names) == 0 {
		return Report{}, nil
	}

	var report Report
	all := p.QEMUs.Ask(ctx)
	for _, uuid := range slices.Sorted(maps.Keys(names)) {
		g := Guest{Name: names[uuid], QEMUs: p.Editor.MayRun(uuid, all)}
		definition, _ := p.Local.Document(g.Name) //nolint:errcheck // a transient guest has none
		if err := g.examine(p, now.ByUUID[uuid], definition); err != nil {
			return Report{}, err
		}
		if len(g.Running)+len(g.Defined)+len(g.Snapshots) > 0 {
			report.Guests = append(report.Guests, g)
		}
		if domainedit.MayBeRisky(definition, platform.UnmapRisk) {
			report.Unknown = append(report.Unknown, g.QEMUs.Unknown()...)
		}
	}
	slices.Sort(report.Unknown)
	report.Unknown = slices.Compact(report.Unknown)
	return report, nil
}

// FindRunning is Find for an alarm. It examines only the registered guests that run here, and rarely asks the hosts.
func (h Host) FindRunning(ctx context.Context, now running.Snapshot) (Report, error) {
	p := h.Ports()
	var report Report
	var all platform.HostQEMUs
	for _, uuid := range slices.Sorted(maps.Keys(now.ByUUID)) {
		process := now.ByUUID[uuid]
		if !p.Registry.Registered(uuid) || !domainedit.MayBeRisky(process.XML, platform.UnmapRisk) {
			continue
		}
		if all == nil {
			all, _ = h.qemus(ctx)
		}
		g := Guest{Name: process.Name, QEMUs: p.Editor.MayRun(uuid, all)}
		var err error
		g.Running, err = riskyWhileRunning(process, g.QEMUs.KnownRisk())
		if err != nil {
			return Report{}, err
		}
		if len(g.Running) > 0 {
			report.Guests = append(report.Guests, g)
		}
	}
	return report, nil
}

func (g *Guest) examine(p Ports, process running.Guest, definition []byte) error {
	risk := g.QEMUs.KnownRisk()
	var runningErr, definedErr, snapshotsErr error
	g.Running, runningErr = riskyWhileRunning(process, risk)
	g.Defined, definedErr = domainedit.RiskyDiscards(definition, risk)
	g.Snapshots, snapshotsErr = riskySnapshots(p, g.Name, risk)
	return errors.Join(runningErr, definedErr, snapshotsErr)
}

func riskyWhileRunning(process running.Guest, risk platform.DiscardRisk) ([]string, error) {
	if process.Alive != running.Alive {
		return nil, nil
	}
	return domainedit.RiskyDiscards(process.XML, risk)
}

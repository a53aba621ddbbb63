package check

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/libvirt/lockdriver"
	"virtlvm/internal/san/lun"
)

// coverage tells how the failure of a check reaches a person who does not run `virtlvm check`.
type coverage struct {
	// The daemon repeats the check, with every pass if it is quick, and otherwise with each full pass.
	repeated, quick bool
	warnings        bool        // WARN is an alarm too
	shared          bool        // it concerns a VG, so all hosts find the same
	by              *alarm.Type // reports the condition
	// follows is a check whose failure makes this one fail too, and is an alarm already.
	follows string
}

// coverages has an entry for every check. The zero value is for advice, and for faults that the command which meets them reports.
func coverages() map[string]coverage {
	full, quick, none := coverage{repeated: true}, coverage{repeated: true, quick: true}, coverage{}
	shared := coverage{repeated: true, shared: true}
	by := func(t *alarm.Type) coverage { return coverage{by: t} }
	return map[string]coverage{
		"lvm.tools": full, "lvm.version": none, "lvm.use_lvmlockd": full, "lvm.host_id": full, "lvm.host_id_unique": full,
		"lvm.lvmlockd": by(alarm.Locks), "lvm.managed": by(alarm.Unusable), "lvm.unshared": none, "lvm.claims": by(alarm.HostUnreachable),
		"lvm.lockspaces": by(alarm.Unusable), "lvm.global_lock": shared, "lvm.autoactivation": shared, "lvm.activators": full,
		"lvm.lease_area": shared, "lvm.capacity": by(alarm.SpaceLow), "lvm.metadata": by(alarm.MetadataLow), "lvm.devices": full,
		"lvm.paths": {repeated: true, by: alarm.PathFailed}, "lvm.queueing": full, "lvm.kill_command": full,
		"lvm.drivers": full, "lvm.drbd": full, "lvm.rbd": full,
		"lvm.missing_flag": by(alarm.Frozen), "lvm.sizes": by(alarm.LUNShort), "lvm.volumes": by(alarm.ManyVolumes),
		"lvm.listing": {repeated: true, quick: true, warnings: true},

		"sanlock.daemon": quick, "sanlock.host_name": full, "sanlock.names": none,
		"sanlock.watchdog": {repeated: true, quick: true, follows: "sanlock.renewal"},
		"sanlock.renewal":  by(alarm.RenewalFailed), "sanlock.orphans": full, "dlm.fencing": full, "dlm.names": full,
		"sanlock.timeouts": {repeated: true, quick: true, shared: true}, "sanlock.abandoned": full,

		"libvirt.daemon": full, "libvirt.hook": full, "libvirt.hook_current": none, "libvirt.hook_seen": by(alarm.Unprotected),
		"libvirt.confinement": none, "libvirt.pools": full, gateID: {repeated: true, warnings: true}, "libvirt.qemu": none,

		"guests.definitions": by(alarm.CannotStart), "guests.migratable": none, "guests.cache": none, "guests.disk_speed": none,
		"guests.migration_transport": {repeated: true, quick: true, warnings: true}, "guests.twice": by(alarm.CannotStart),
		"guests.block_jobs": by(alarm.UnsafeJob), "guests.disks_agree": none, "guests.registered": by(alarm.NoTakeover),
		"guests.hardware": by(alarm.NoTakeover), "guests.chains": by(alarm.DeepChain), "guests.boot_keys": none,
		"guests.discards": {repeated: true, quick: true, warnings: true},

		"volumes.dm_without_lock": full, "volumes.lock_without_dm": none, "volumes.strangers": none, "volumes.leftovers": full,
		"volumes.pending": by(alarm.Pending), "volumes.stuck": by(alarm.Stuck),

		"hosts.reach": by(alarm.HostUnreachable), portsID: none,

		"virtlvm.daemon": by(alarm.HostUnreachable), "virtlvm.problems": by(alarm.Unprotected), "virtlvm.boot": full, "virtlvm.sockets": none,
		"virtlvm.break_glass": by(alarm.BreakGlass), "virtlvm.config": quick, "virtlvm.database": by(alarm.Database),
		"virtlvm.space": {repeated: true, quick: true, warnings: true}, "virtlvm.aio": quick, "virtlvm.spool": by(alarm.Spool),
		"virtlvm.shutdown": none, "virtlvm.settings": none,
	}
}

const gateID = "libvirt.gate"

// The longest time between two full passes, which run about a dozen programs: without and with a finding.
const (
	fullPause    = 10 * time.Minute
	recheckPause = 45 * time.Second
)

// Watcher repeats the checks whose failure endangers guests. Only one goroutine may use it.
type Watcher struct {
	*Checker
	// Changed returns the time of the last change to the volumes that virtlvm has not made.
	Changed func() time.Time

	slow    *Facts // of the last full pass
	found   []*alarm.Problem
	trigger string
	paths   map[string]int // the most that each PV has had, because the kernel removes a path after a while
}

// Find is a monitor.Source. A full pass follows a change to the volumes, the lockspaces, LVM's configuration, the hook or
// the lock driver.
func (w *Watcher) Find(ctx context.Context) ([]*alarm.Problem, error) {
	s := &w.sources
	sanlock := got(s.Leases.Daemon(ctx))
	driver, unread := lockdriver.Read(s.Root)
	trigger := fmt.Sprint(w.Changed(), versions(s.Root, "etc/lvm/lvm.conf", "etc/lvm/lvmlocal.conf", hookMain, hookExtra),
		slices.Sorted(maps.Keys(sanlock.Value.Spaces)), driver.Config, driver.NeedsRestart(), unread)
	pause := fullPause
	if slices.ContainsFunc(w.found, needsRecheck) {
		pause = recheckPause
	}
	if w.slow == nil || trigger != w.trigger || s.Now().Sub(w.slow.Now).Abs() > pause {
		w.slow, w.trigger = s.gatherLocal(ctx), trigger
		w.found = alarmsOf(w.slow, false)
	}
	f := *w.slow
	f.Sanlock = sanlock
	f.Watchdog = Got[Watchdog]{}
	s.gatherTimeouts(ctx, &f)
	s.gatherWatchdog(ctx, &f)
	s.gatherState(&f)
	s.gatherDifference(&f)
	s.gatherLimits(ctx, &f)
	s.gatherPaths(ctx, &f)
	s.gatherTransport(ctx, &f)
	s.gatherRunningDiscards(ctx, &f)
	return slices.Concat(w.found, alarmsOf(&f, true), w.failedPaths(&f)), nil
}

// needsRecheck is false for a gate that is off. That can last for years, and its end triggers a full pass.
func needsRecheck(p *alarm.Problem) bool { return p.Type != alarm.CheckWarns || p.Name != gateID }

// versions changes if one of the files does.
func versions(root fs.FS, paths ...string) (all string) {
	for _, path := range paths {
		if info, err := fs.Stat(root, path); err == nil {
			all += fmt.Sprintln(path, info.Mode(), info.ModTime())
		}
	}
	return all
}

func hasFailed(f *Facts, id string) bool {
	return id != "" && slices.ContainsFunc(All(), func(c Check) bool { return c.ID == id && c.judge(f).State == api.CheckFail })
}

// alarmsOf evaluates either the quick or the other repeated checks.
func alarmsOf(f *Facts, quick bool) (all []*alarm.Problem) {
	covered := coverages()
	for _, c := range All() {
		if how := covered[c.ID]; how.repeated && how.quick == quick && !hasFailed(f, how.follows) {
			r := c.judge(f)
			about := alarm.About{Name: c.ID, Detail: r.Detail, Remedy: r.Fix}
			if r.State == api.CheckFail && how.shared {
				all = append(all, alarm.SharedCheckFailed.Raise(about))
			} else if r.State == api.CheckFail {
				all = append(all, alarm.CheckFailed.Raise(about))
			} else if r.State == api.CheckWarn && how.warnings && !r.expected {
				all = append(all, alarm.CheckWarns.Raise(about))
			}
		}
	}
	return all
}

// failedPaths has an object for each path, so that the loss of a further one is news.
func (w *Watcher) failedPaths(f *Facts) (all []*alarm.Problem) {
	if w.paths == nil {
		w.paths = map[string]int{}
	}
	for _, pv := range f.managedPVs() {
		about := alarm.About{Name: pv.Name, VG: pv.VG}
		if m, multipath := f.Paths.Maps[pv.Name]; multipath && f.Paths.Err == nil {
			w.paths[pv.Name] = max(w.paths[pv.Name], m.Total, 2)
			about.Detail = fmt.Sprintf("%d of %d paths work", m.Active, w.paths[pv.Name])
			for n := range w.paths[pv.Name] - m.Active {
				about.Objects = append(about.Objects, fmt.Sprintf("%s (failed path %d)", pv.Name, n+1))
			}
		} else if multipath {
			about.Objects, about.Detail = []string{pv.Name}, "its paths cannot be determined: "+f.Paths.Err.Error()
		}
		for _, nvme := range lun.NVMePaths(w.sources.Sys, pv.Name, 0) {
			if nvme.State != lun.NVMeLive {
				about.Objects, about.Detail = append(about.Objects, nvme.Device), nvme.Device+" is "+nvme.State
			}
		}
		if present := f.Paths.NVMe[pv.Name].Controllers; present > 0 {
			w.paths[pv.Name] = max(w.paths[pv.Name], present)
			for n := range w.paths[pv.Name] - present {
				about.Objects = append(about.Objects, fmt.Sprintf("%s (missing controller %d)", pv.Name, n+1))
				about.Detail = fmt.Sprintf("%d of %d controllers are connected", present, w.paths[pv.Name])
			}
		}
		if len(about.Objects) > 0 {
			all = append(all, alarm.PathFailed.Raise(about))
		}
	}
	return all
}

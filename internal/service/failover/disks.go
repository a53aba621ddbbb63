package failover

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/failoverstate"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/guest"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/san/lunwatch"
)

const (
	// DiskPause separates two passes of Disks.
	DiskPause = 5 * time.Second
	// diskPatience is how long a disk must have failed. By then, the other hosts have noticed a fault that they share.
	diskPatience = 30 * time.Second
	// diskRetry separates two searches for a host, because each makes the others list their volumes.
	diskRetry = 30 * time.Second
	// shutdownTime lets a guest write to the disks that still work, before it is powered off.
	shutdownTime = 30 * time.Second

	topicDisks = "failed disks"
)

// Disks gives up the protected guests whose disk has failed on this host, once another host has shown that it can run them.
// Automatic restart does the rest. Only one goroutine may use it.
//
// Steps:
//  1. A volume of the guest fails for diskPatience.
//  2. Another host evaluates the guest with all its volumes. It starts no trial QEMU: a busy host would fail that,
//     and the guest would stay without its disk.
//  3. This host notes that the coming stop is not deliberate.
//  4. It asks the guest to shut down, and powers it off after shutdownTime.
//
// Commit point: the first command of step 4. The guest is then powered off even if the LUN returns, because it may
// already be shutting down.
//
// After a crash: the commands have idempotency keys, and a restarted daemon continues with them while the LUN is unusable.
type Disks struct {
	Local
	Health *health.Board
	LUNs   *lunwatch.Watch
	// Latest is inventory.Catalog.Latest.
	Latest func(model.Volume) model.Volume

	failing map[string]*failedDisk   // by stopKey
	leaving map[string]time.Duration // uptime at which the shutdown was first seen, by stopKey
}

// failedDisk is a volume that has failed in every pass since some time.
type failedDisk struct {
	guest    running.Guest
	entry    registration.Entry
	volume   string
	since    time.Duration // uptime
	searchAt time.Duration // uptime of the next search for a host
	obstacle string        // why the guest stays
}

// Pass reads nothing while all LUNs work.
func (d *Disks) Pass(ctx context.Context) {
	if len(d.LUNs.Unusable()) == 0 && len(d.leaving) == 0 {
		d.failing = nil
		d.Health.Set(topicDisks, nil)
		return
	}

	k := d.Ports()
	now, _ := d.Recent() //nolint:errcheck // the engine reports that
	failing := map[string]*failedDisk{}
	leaving := map[string]time.Duration{}
	for _, uuid := range slices.Sorted(maps.Keys(now.ByUUID)) {
		g := now.ByUUID[uuid]
		entry, _ := k.Registry.Lookup(uuid)
		if g.Alive != running.Alive || !d.protectedHere(entry) {
			continue
		}
		if since, begun := d.continueLeaving(ctx, g); begun {
			leaving[d.stopKey(g)] = since
		} else if failed := d.examine(ctx, g, entry); failed != nil {
			failing[d.stopKey(g)] = failed
		}
	}
	d.failing = failing
	d.leaving = leaving

	d.giveUp(view.New(ctx), d.due())
	d.report()
}

func (d *Disks) stopKey(g running.Guest) string {
	return fmt.Sprintf("failed disk %s %s %d %d", d.BootID, g.UUID, g.PID, g.Start)
}

// volumes returns those that the guest cannot run without. A read-only disk, such as a CD-ROM, is not worth a restart.
func (d *Disks) volumes(uuid string) []model.Hold {
	return slices.DeleteFunc(d.Ports().Engine.HoldsBy(uuid), func(h model.Hold) bool {
		isDisk := h.Role != model.RoleReadOnly && h.Role != model.RoleMirror && !h.IsRecord()
		return !isDisk || h.Phase != model.PhaseHeld
	})
}

// examine returns nil unless a disk of the guest fails now.
func (d *Disks) examine(ctx context.Context, g running.Guest, entry registration.Entry) *failedDisk {
	for _, h := range d.volumes(g.UUID) {
		if !d.LUNs.HasFailed(ctx, d.Latest(h.Target()), h.Role.Writes()) {
			continue
		}
		failed := d.failing[d.stopKey(g)]
		if failed == nil {
			failed = &failedDisk{since: d.Uptime(), searchAt: d.Uptime() + diskPatience}
		}
		failed.guest = g
		failed.entry = entry
		failed.volume = h.Name
		return failed
	}
	return nil
}

// due returns the guests for which to search a host now, those with the highest priority first.
func (d *Disks) due() (all []*failedDisk) {
	for _, key := range slices.Sorted(maps.Keys(d.failing)) {
		if failed := d.failing[key]; d.Uptime() >= failed.searchAt && !migrating(failed.guest) {
			failed.searchAt = d.Uptime() + diskRetry
			all = append(all, failed)
		}
	}
	slices.SortStableFunc(all, func(a, b *failedDisk) int { return b.entry.Policy().Priority - a.entry.Policy().Priority })
	return all
}

// giveUp stops those of the guests that another host can run.
func (d *Disks) giveUp(ctx context.Context, due []*failedDisk) {
	if len(due) == 0 {
		return
	}
	var guests []placement.Guest
	for _, failed := range due {
		guests = append(guests, d.describeGuest(failed.entry))
	}
	k := d.Ports()
	survey := k.Placement.Survey(ctx, k.Peers, d.otherHosts(ctx), guests...)
	for _, candidate := range survey {
		for i, fit := range candidate.Fits {
			candidate.Fits[i] = fit.Installing()
		}
	}

	for i, failed := range due {
		choice := survey.Choose(i, placement.Rules{Member: placement.MemberOf(failed.entry)})
		failed.obstacle = d.obstacle(failed.entry, choice)
		if failed.obstacle != "" {
			continue
		}
		if err := d.beginLeaving(ctx, failed); err != nil {
			failed.obstacle = "it cannot be stopped: " + err.Error()
			continue
		}
		survey.Promise(i, choice.Host)
	}
}

func (d *Disks) describeGuest(entry registration.Entry) placement.Guest {
	g := placement.Registered(entry)
	g.Restart = true
	for _, h := range d.volumes(entry.UUID) {
		g.Volumes = append(g.Volumes, placement.Volume{Name: h.Name, Writes: h.Role.Writes()})
	}
	return g
}

// otherHosts returns the other live hosts.
func (d *Disks) otherHosts(ctx context.Context) []string {
	live, err := d.Ports().Engine.LiveHosts(ctx)
	tolerate.Log(ctx, "list the hosts", err) // the known ones are enough
	return slices.DeleteFunc(live, func(host string) bool { return host == d.Host })
}

// obstacle returns why a stop would not make the guest run elsewhere, or "".
func (d *Disks) obstacle(entry registration.Entry, choice placement.Choice) string {
	if !d.onSharedStorage(entry) {
		return "it has a disk on local storage"
	}
	if choice.Host == "" {
		return "no other host can run it: " + choice.String()
	}
	return ""
}

func (d *Disks) beginLeaving(ctx context.Context, failed *failedDisk) error {
	g := failed.guest
	d.Reserve(ctx)
	registry := d.Ports().Registry
	if err := registry.BeginLeaving(g.UUID, registration.EndEvacuated, shutdownTime+failoverstate.RestartTime); err != nil {
		return err
	}
	args := api.StopArgs{Guest: g.Name, Timeout: int64(shutdownTime.Seconds()), Force: g.State != "running"}
	if err := d.submit(ctx, d.stopKey(g), args); err != nil {
		registry.CancelLeaving(g.UUID, registration.EndEvacuated)
		return err
	}
	d.leaving[d.stopKey(g)] = d.Uptime()
	d.Health.Event(api.EventGuest, g.Name, "stopping "+g.Name+" for a restart on another host, because "+failed.volume+" has failed here")
	return nil
}

// continueLeaving powers a guest off whose shutdown has failed or takes too long. A cancellation leaves it running.
func (d *Disks) continueLeaving(ctx context.Context, g running.Guest) (since time.Duration, begun bool) {
	shutdown, err := d.commands().Find(ctx, d.stopKey(g))
	since, known := d.leaving[d.stopKey(g)]
	if err != nil || shutdown.Status == command.ChildAbsent {
		return since, known
	}
	if !known {
		since = d.Uptime()
	}
	isWaiting := shutdown.Status == command.ChildRunning && d.Uptime()-since < shutdownTime
	if isWaiting || shutdown.Cancelled != "" {
		return since, true
	}
	err = d.submit(ctx, d.stopKey(g)+" power off", api.StopArgs{Guest: g.Name, Force: true})
	tolerate.Log(ctx, "power off a guest whose disk has failed", err) // the next pass tries again
	return since, true
}

func (d *Disks) commands() Commands { return d.Commands("restart of a guest whose disk has failed") }

func (d *Disks) submit(ctx context.Context, key string, args api.StopArgs) error {
	_, err := d.commands().Ensure(guest.ForRestart(ctx), key, command.NewRequest(api.KindGuestStop, d.Host, args))
	return err
}

// report raises an alarm for each guest that stays without its disk.
func (d *Disks) report() {
	var problems []*alarm.Problem
	for _, key := range slices.Sorted(maps.Keys(d.failing)) {
		if failed := d.failing[key]; failed.obstacle != "" {
			about := alarm.About{Guest: failed.guest.Name, Volume: failed.volume, Detail: failed.obstacle}
			problems = append(problems, alarm.DiskFailed.Raise(about))
		}
	}
	d.Health.Set(topicDisks, problems...)
}

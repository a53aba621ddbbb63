package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/test/fakevirt"
)

// Targets for the daemon's resident memory, in MiB.
const (
	memoryBudget = 64
	flatGrowth   = 2 // allows for the garbage collector's variation
)

// runningGuests measures the daemon's memory with many running guests of one volume each. The
// daemon adopts them, which is far cheaper than starting each through the hook.
func (b *bench) runningGuests(ctx context.Context) (err error) {
	if err := b.stopDaemons(); err != nil {
		return err
	}
	guests, all, err := b.fleet("running", b.plan.running)
	if err != nil {
		return err
	}
	if _, err := b.a.direct(ctx, [][]string{append([]string{"lvchange", "-aey"}, all.lvs...)}); err != nil {
		return err
	}
	qemus := &launcher{Processes: fakevirt.Processes{Exe: b.program("fakevirt"), Life: limit}, uuids: map[int]string{}}
	defer func() { err = errors.Join(err, b.stopDaemons(), qemus.killAll()) }()
	for _, g := range guests {
		if err := b.startWithoutHook(ctx, g, qemus); err != nil {
			return err
		}
	}
	if err := b.freshDaemon(ctx); err != nil {
		return err
	}
	mib, err := b.memoryInUse(ctx, len(guests))
	if err == nil {
		b.atMost(fmt.Sprintf("daemon_rss_%d_guests_mib", len(guests)), mib, "MiB", memoryBudget)
	}
	return err
}

// launcher remembers its processes: killing them is much faster than destroying each guest.
type launcher struct {
	fakevirt.Processes
	uuids map[int]string // by pid
}

// Launch implements fakevirt.Launcher.
func (l *launcher) Launch(spec fakevirt.Spec) (fakevirt.QEMU, error) {
	qemu, err := l.Processes.Launch(spec)
	if err == nil {
		l.uuids[qemu.PID()] = spec.UUID
	}
	return qemu, err
}

func (l *launcher) killAll() (err error) {
	for pid, uuid := range l.uuids {
		err = errors.Join(err, l.End(pid, uuid, true))
	}
	return err
}

// startWithoutHook gives each guest its own definitions directory, because Define reads all of it.
func (s *stage) startWithoutHook(ctx context.Context, g *guest, qemus fakevirt.Launcher) error {
	virt, err := fakevirt.New(fakevirt.Options{
		Name: s.a.san.Name(), Dir: s.a.path("virt/" + g.name), Root: s.a.dir, RunDir: s.a.path("run/libvirt/qemu"),
		Launcher: qemus,
	})
	if err != nil {
		return err
	}
	if _, err := virt.Define(ctx, g.xml); err != nil {
		return err
	}
	return virt.Start(ctx, g.name)
}

// memoryInUse returns the highest resident memory over several starts, stops and listings.
func (b *bench) memoryInUse(ctx context.Context, holds int) (peak float64, err error) {
	status, err := b.a.api.Status(ctx)
	if err != nil {
		return 0, err
	}
	if status.Holds.Exclusive != holds {
		return 0, fmt.Errorf("virtlvmd adopted %d of %d volumes", status.Holds.Exclusive, holds)
	}
	_, spare, err := b.fleet("spare", 1)
	if err != nil {
		return 0, err
	}
	hook := b.a.hookClient()
	defer hook.CloseIdleConnections()
	for i := range 10 {
		err := b.transientGuest(ctx, hook, holds+i, disk("block", "/dev/"+spare.lvs[0], 0))
		_, listErr := b.a.api.Guests(ctx)
		mib, rssErr := b.a.daemon.rss()
		if err := errors.Join(err, listErr, rssErr); err != nil {
			return 0, err
		}
		peak = max(peak, mib)
	}
	return peak, nil
}

// transientGuests measures how the daemon's memory grows as guests with new UUIDs come and go.
// To save processor time, only every 20th has a managed volume.
func (b *bench) transientGuests(ctx context.Context) error {
	_, volume, err := b.fleet("transient", 1)
	if err != nil {
		return err
	}
	if err := b.freshDaemon(ctx); err != nil {
		return err
	}
	hook := b.a.hookClient()
	defer hook.CloseIdleConnections()
	warmUp := b.plan.transient / 2 // fills SQLite's page cache
	var rss []float64
	for i := range warmUp + b.plan.transient {
		source := disk("file", "/images/disk.raw", 0)
		if i%20 == 0 {
			source = disk("block", "/dev/"+volume.lvs[0], 0)
		}
		err := b.transientGuest(ctx, hook, i, source)
		mib, rssErr := b.a.daemon.rss()
		if err := errors.Join(err, rssErr); err != nil {
			return err
		}
		rss = append(rss, mib)
	}
	// The median of the last samples evens out garbage collection cycles.
	window := b.plan.transient / 20
	after := func(guests int) float64 { return slices.Sorted(slices.Values(rss[guests-window : guests]))[window/2] }
	name := fmt.Sprintf("daemon_rss_%d_transient_", b.plan.transient)
	b.atMost(name+"mib", after(len(rss)), "MiB", memoryBudget)
	b.atMost(name+"growth_mib", after(len(rss))-after(warmUp), "MiB", flatGrowth)
	return nil
}

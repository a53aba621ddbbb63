package random

import (
	"os"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/service/alarms"
	"virtlvm/internal/service/monitor"
	"virtlvm/internal/service/notify"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
)

// deliveryTime is how long an alarm may take to be sent, even if the first host in rank cannot fetch it.
const deliveryTime = 2*time.Minute + alarms.Interval

// halfDead lets the guest die or hang among hosts that live, but do not work. It must run or have a delivered alarm, and run
// without one when the faults have ended.
func (s *haSim) halfDead(*cluster.Host) {
	s.converge()
	h := s.runner()
	if h == nil {
		return
	}
	watch := s.startWatching()
	alarmed := func() bool { return s.Inbox.Critical("guest/vm1", "restart/vm1", "libvirt/"+h.Name, "host/"+h.Name) }
	for _, each := range s.hosts {
		s.impair(each)
	}
	s.cutOneWay()
	hangs := s.rand.IntN(4) == 0
	unnoticed := !hangs && h.LibvirtFault.Get() != nil
	switch {
	case hangs:
		s.note("hung QEMU", h)
		h.Frozen.Store(cluster.UUID(1), time.Now())
	case unnoticed:
		require.NoError(s.t, h.Virt.KillQEMU(ctx, "vm1"))
		h.Engine().Kick()
	default:
		require.NoError(s.t, h.Virt.Crash(ctx, "vm1"))
	}
	progresses := func() bool { return !hangs && s.runner() != nil }
	s.require(watch(rig.AlarmTime+deliveryTime, func() bool { return progresses() || alarmed() }), "the guest is down without an alarm")
	if !progresses() {
		s.count("delivered alarm")
	}

	s.heal()
	if unnoticed {
		require.NoError(s.t, h.Virt.Notice(ctx, "vm1"))
	}
	s.require(watch(10*time.Minute, s.settled), "the guest does not run after the faults")
	watch(alarms.Interval, func() bool { return false }) // the sources drop their findings
	s.require(watch(5*time.Minute, func() bool { return !alarmed() }), "the alarm does not end")
}

func (s *haSim) note(fault string, h *cluster.Host) {
	s.say("%s on %s", fault, h.Name)
	s.count(fault)
}

func (s *haSim) impair(h *cluster.Host) {
	switch s.rand.IntN(5) {
	case 0:
		s.note("hung libvirt", h)
		h.LibvirtFault.Set(cluster.ErrLibvirtHangs)
	case 1:
		s.note("failing libvirt", h)
		h.LibvirtFault.Set(cluster.ErrLibvirtFails)
	case 2:
		s.note("full disk", h)
		h.DiskFull.Store(true)
	}
}

// cutOneWay keeps one host from calling the others, or from being called, in two of three cases.
func (s *haSim) cutOneWay() {
	h := s.hosts[s.rand.IntN(len(s.hosts))]
	switch s.rand.IntN(3) {
	case 0:
		s.note("no outgoing calls", h)
		s.Cut.Set(func(from, _, _ string) bool { return from == h.Name })
	case 1:
		s.note("no incoming calls", h)
		s.Cut.Set(func(_, to, _ string) bool { return to == h.Name })
	}
}

func (s *haSim) heal() {
	s.say("the faults end")
	s.Cut.Set(nil)
	for _, h := range s.hosts {
		h.LibvirtFault.Set(nil)
		h.DiskFull.Store(false)
		h.Frozen.Clear()
	}
}

// startWatching returns a function that lets time pass with the alarms' rounds, until a condition holds or a limit has passed.
// The other events omit those rounds, which cost more than the rest of a tick.
func (s *haSim) startWatching() func(time.Duration, func() bool) bool {
	sources := map[*cluster.Host][]monitor.Source{}
	for _, h := range s.hosts {
		require.NoError(s.t, os.MkdirAll(h.Dir+"/state", 0o700))
		sources[h] = slices.DeleteFunc(h.Node().GuestMonitor().Sources(), func(source monitor.Source) bool {
			return source.Name == "definitions" || source.Name == "takeover" // they need the commands' libvirt, and only warn
		})
	}
	_, err := s.hosts[0].Node().Alarms.Set(ctx, notify.Target{Name: "ops", Webhook: &api.WebhookSettings{URL: "http://localhost/"}})
	require.NoError(s.t, err)
	return func(limit time.Duration, reached func() bool) bool {
		for end := time.Now().Add(limit); !reached() && time.Now().Before(end); {
			s.tick(alarms.Interval)
			for _, h := range s.hosts {
				h.Node().Monitor.Pass(ctx, sources[h]...)
				h.Node().Alarms.Round(ctx)
				h.Node().Alarms.Wait()
			}
		}
		return reached()
	}
}

package check

import (
	"context"
	"io/fs"
	"slices"
	"sync"

	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// peersAsked selects the peers to probe.
type peersAsked struct {
	all  bool
	only string // used if all is false
}

// gather collects all facts concurrently. Failures are stored in the affected facts.
func (s *Sources) gather(ctx context.Context, ask peersAsked) *Facts {
	f := s.gatherLocal(ctx, s.gatherSelf, s.gatherClaims, s.gatherRegistered, s.gatherTies, s.gatherDiffering, s.gatherUntuned,
		s.gatherBootKeys, s.gatherTimeouts, s.gatherQEMU, s.gatherDiscards, s.gatherSettings,
		func(ctx context.Context, f *Facts) { s.gatherPeers(ctx, f, ask) })
	s.gatherJobs(f)
	s.gatherJournal(ctx, f)
	return f
}

// gatherLocal collects the facts that need neither libvirt nor another host, and those of further parts.
func (s *Sources) gatherLocal(ctx context.Context, further ...func(context.Context, *Facts)) *Facts {
	now := s.Now()
	f := &Facts{Alone: s.Alone, Host: s.Host, Now: now, BootAt: now.Add(-s.Uptime()), Scope: s.Scope(), Keep: s.Keep()}
	for _, p := range programs() {
		if !s.Have(p.name) {
			f.Missing = append(f.Missing, p.name)
		}
	}
	// Each function writes different fields.
	var all sync.WaitGroup
	for _, part := range append(further,
		s.gatherVGs, s.gatherLVM, s.gatherLeases, s.gatherActivators, s.gatherSystemd, s.gatherLibvirt, s.gatherWatchdog,
		s.gatherTransport, s.gatherLimits, s.gatherGate, s.gatherIgnored,
	) {
		all.Go(func() { part(ctx, f) })
	}
	all.Wait()
	// These need some of the above.
	s.leaseVolumes(f)
	s.gatherDefinitions(f)
	s.gatherHosts(ctx, f)
	s.gatherDLM(ctx, f)
	s.gatherPaths(ctx, f)
	s.gatherListings(ctx, f)
	return f
}

func got[T any](value T, err error) Got[T] { return Got[T]{value, err} }

func (s *Sources) gatherVGs(ctx context.Context, f *Facts) {
	f.VGs = got(s.Engine.Conditions(ctx))
	if s.Pause != nil && odd(f.VGs.Value) {
		// A volume may be in transition, so report only inconsistencies that are observed twice.
		s.Pause()
		again, err := s.Engine.Conditions(ctx)
		f.VGs = got(settled(f.VGs.Value, again), err)
	}
	// List devices before volumes, so that a newly created volume does not appear stale.
	f.Devices = got(s.LVM.Devices())
	f.Open = got(s.LVM.OpenCounts(ctx))
	var names []string
	for _, c := range f.managed() {
		if c.Err == nil {
			names = append(names, c.VG.Name)
		}
	}
	f.Known.Value, f.Unlocked, f.Known.Err = s.LVM.Known(ctx, names...)
	if !s.Alone { // Status opens the database, which only the daemon may create
		f.Status = s.Engine.Status(ctx)
	}
}

func (s *Sources) gatherLVM(ctx context.Context, f *Facts) {
	f.LVMVersion = got(s.LVM.Version(ctx))
	f.LVMConfig = got(s.LVM.Config(ctx, "global/use_lvmlockd", "global/lvmlockctl_kill_command", "global/sanlock_lv_extend", "local/host_id", "devices/scan_lvs", "global/io_memory_size"))
	f.KillFound = s.killFound(f.LVMConfig.Value["lvmlockctl_kill_command"])
	f.PVs = got(s.LVM.PVs(ctx))
}

// leaseVolumes reads the sizes of the active lease volumes.
func (s *Sources) leaseVolumes(f *Facts) {
	f.LeaseVolumes = map[string]int64{}
	for _, d := range f.Devices.Value {
		vg, lv, ok := lvm.SplitMapperName(d.Name)
		if !ok || lv != "lvmlock" {
			continue
		}
		// sysfs always counts 512-byte sectors.
		if n := number(s.Sys, "block/"+d.Kernel+"/size"); n > 0 {
			f.LeaseVolumes[vg] = n * 512
		}
	}
}

func (s *Sources) killFound(command string) bool {
	var path string
	for word := range fields(command) {
		path = word
		break
	}
	if len(path) < 2 || path[0] != '/' {
		return false
	}
	info, err := fs.Stat(s.Root, path[1:])
	return err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o111 != 0
}

func (s *Sources) gatherLeases(ctx context.Context, f *Facts) {
	f.Local = got(s.Leases.Local(ctx))
	s.gatherLockspaces(ctx, f)
	f.Renewals = map[string]Got[[]lease.Renewal]{}
	for vg := range f.Sanlock.Value.Spaces {
		f.Renewals[vg] = got(s.Leases.Renewals(ctx, vg))
	}
	f.SanlockConf = lease.Settings(s.Root, "etc/sanlock/sanlock.conf")
}

// gatherHosts reads the hosts of each lockspace: from sanlock if it is started, otherwise from the
// lease volume if that is active.
func (s *Sources) gatherHosts(ctx context.Context, f *Facts) {
	f.HostTables, f.DiskHosts = map[string]Got[map[int]lease.Host]{}, map[string]Got[map[int]string]{}
	for _, c := range f.managed() {
		name := c.VG.Name
		if _, started := f.Sanlock.Value.Spaces[name]; started {
			f.HostTables[name] = got(s.Leases.Hosts(ctx, name))
		} else if f.LeaseVolumes[name] > 0 {
			f.DiskHosts[name] = got(s.Leases.DiskHosts(ctx, name))
		}
	}
}

// gatherClaims asks the members of VGs without lvmlockd.
func (s *Sources) gatherClaims(ctx context.Context, f *Facts) {
	if s.Members == nil {
		return
	}
	f.Members, f.Claims = s.Members(), map[string]map[string]error{}
	for vg, members := range f.Members {
		if slices.Contains(members, s.Host) {
			f.Claims[vg] = s.Engine.AskMembers(ctx, vg)
		}
	}
}

func (s *Sources) gatherPeers(ctx context.Context, f *Facts, ask peersAsked) {
	list, err := s.Peers.List(ctx)
	f.Peers.Err = err
	var names []string
	at := map[string]int{}
	for i, p := range list {
		asked := ask.all || ask.only == p.Name
		f.Peers.Value = append(f.Peers.Value, Peer{Name: p.Name, URL: p.URL, Asked: asked})
		if at[p.Name] = i; asked {
			names = append(names, p.Name)
		}
	}
	missing := hosts.Tell(ctx, s.Peers.Group(names), func(ctx context.Context, name string) error {
		report, err := s.Peers.Probe(ctx, name)
		f.Peers.Value[at[name]].Version = report.Version // a host that is refused has one too
		return err
	})
	for _, m := range missing {
		f.Peers.Value[at[m.Host]].Err = m.Err
	}
}

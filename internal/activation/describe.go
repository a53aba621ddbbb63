package activation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/domain"
	"virtlvm/internal/guests"
	"virtlvm/internal/model"
	"virtlvm/internal/storage"
)

// Describe returns the storage model of a volume: its content, and its dependents on all live hosts. format is the
// administrator's --format, if any. What cannot be determined is recorded in the result; see storage.Volume.Check.
func (m *Manager) Describe(ctx context.Context, v model.Volume, format string) storage.Volume {
	return m.describe(ctx, v, format, false)
}

// describe activates no volume on any host if passive is set.
func (m *Manager) describe(ctx context.Context, v model.Volume, format string, passive bool) storage.Volume {
	s := m.scanner(passive)
	out := m.clusterUses(ctx, s, v, passive)
	s.Resolve(ctx, &out, format)
	all, err := m.scopedVolumes(ctx)
	if err != nil && out.Incomplete == nil {
		out.Incomplete = api.NewError(api.KindOf(err), fmt.Sprintf("cannot determine which volumes depend on %s: %v", v.Name(), err))
	}
	out.Overlays = s.Overlays(ctx, all, v)
	return out
}

// Sources lists every image of a disk; see storage.Scanner.Sources.
func (m *Manager) Sources(ctx context.Context, disk domain.Disk) ([]domain.Source, error) {
	return m.scanner(false).Sources(ctx, disk)
}

func (m *Manager) scanner(passive bool) *storage.Scanner {
	s := &storage.Scanner{Resolver: m.Disks.Resolver, FirstExtents: m.LVM.FirstExtents, WhileActive: m.whileActive}
	if passive {
		s.WhileActive = func(context.Context, string, func() error) error { return errors.New("the volume is not active") }
	}
	return s
}

// whileActive holds a volume for the duration of read. The key belongs to no journalled command, so a hold that a
// crash leaves behind is released as abandoned.
func (m *Manager) whileActive(ctx context.Context, volume string, read func() error) error {
	w := Work{Key: fmt.Sprint("read.header-", m.Now().UnixNano())}
	if _, err := m.Take(ctx, w, volume, model.RoleWritable); err != nil { // these types cannot be shared
		return err
	}
	defer func() { _ = m.GiveBack(context.WithoutCancel(ctx), w.Key) }() // reconciliation retries a failed release
	return read()
}

// clusterUses fills in the Uses of a volume.
func (m *Manager) clusterUses(ctx context.Context, s *storage.Scanner, v model.Volume, passive bool) storage.Volume {
	out := storage.Volume{Volume: v}
	if out.Uses, out.Incomplete = m.localUses(ctx, s, v); m.Peers == nil {
		return out
	}
	unknown := func(format string, args ...any) {
		out.Incomplete = cmp.Or(out.Incomplete, error(api.NewError(api.KindUnknown, fmt.Sprintf(format, args...))))
	}
	hosts, err := m.hostsWith(ctx, v.VG)
	if err != nil {
		unknown("cannot determine which hosts may have a guest that uses %s: %v", v.Name(), err)
	}
	q := api.WritersQuery{Volumes: []api.LentVolume{{VGUUID: v.ID.VG, LVUUID: v.ID.LV, Name: v.Name()}}, Passive: passive}
	for _, host := range hosts {
		var a api.WritersAnswer
		if err := m.call(ctx, host, api.RoutePeerNamed, q, &a); err != nil {
			unknown("cannot determine whether a guest on %s uses %s: %s", host, v.Name(), wordsOf(err))
			continue
		}
		if len(a.Uses) == 0 && a.Guest != "" { // an older release reports one guest and no details
			a.Uses = []api.VolumeUse{{Host: host, Guest: a.Guest, Part: api.PartDisk, Saved: a.Saved, Image: api.Image{Format: a.Format}}}
		}
		out.Uses = append(out.Uses, a.Uses...)
	}
	// Where a guest runs, libvirt has reported the chain that other hosts cannot read.
	for _, u := range slices.Clone(out.Uses) {
		if u.Part == api.PartUnreadableChain && m.runsOnOtherHost(ctx, u, hosts) {
			out.Uses = slices.DeleteFunc(out.Uses, func(o api.VolumeUse) bool { return o.Part == u.Part && o.UUID == u.UUID })
		}
	}
	return out
}

func (m *Manager) runsOnOtherHost(ctx context.Context, u api.VolumeUse, peers []string) bool {
	if u.Host != m.Host && len(m.HoldsBy(u.UUID)) > 0 {
		return true
	}
	return slices.ContainsFunc(peers, func(host string) bool {
		var a api.GuestAnswer
		return host != u.Host && m.call(ctx, host, api.RoutePeerGuest, api.GuestQuery{UUID: u.UUID}, &a) == nil && a.Present && a.State != "unknown"
	})
}

// localUses lists the uses by the guests that are defined on this host, then by those that run here.
func (m *Manager) localUses(ctx context.Context, s *storage.Scanner, v model.Volume) ([]api.VolumeUse, error) {
	defined, err := m.Definitions()
	running, observeErr := m.Guests.Observe()
	if err = cmp.Or(err, observeErr); err != nil {
		return nil, api.NewError(api.KindUnknown, fmt.Sprintf("the guests that are defined on %s cannot be read: %v", m.Host, err))
	}
	var uses []api.VolumeUse
	for _, d := range defined {
		uses = append(uses, s.Uses(ctx, d, v, api.VolumeUse{Host: m.Host})...)
	}
	for _, uuid := range sortedKeys(running.ByUUID) {
		g := running.ByUUID[uuid]
		// The locks of a guest protect its volumes even if its status file is unreadable.
		if d, err := domain.ParseStatus(g.XML); err == nil && g.Alive != guests.Gone {
			uses = append(uses, s.Uses(ctx, d, v, api.VolumeUse{Host: m.Host, Running: true})...)
		}
	}
	return uses, nil
}

// Named answers a host that asks which guests of this host depend on some volumes.
func (m *Manager) Named(ctx context.Context, peer string, q api.WritersQuery) (api.WritersAnswer, error) {
	return peerQuery(ctx, m, peer, "named", func(ctx context.Context) (a api.WritersAnswer, err error) {
		s := m.scanner(q.Passive)
		for _, asked := range q.Volumes {
			v := model.Volume{ID: model.VolumeID{VG: asked.VGUUID, LV: asked.LVUUID}}
			v.VG, v.LV, _ = strings.Cut(asked.Name, "/")
			uses, err := m.localUses(ctx, s, v)
			if err != nil {
				return a, err
			}
			a.Uses = append(a.Uses, uses...)
			for _, u := range uses { // the summary that older releases read
				if u.Part != api.PartUnreadableChain && (a.Guest == "" || u.Saved) {
					a.Volume, a.Guest, a.Saved, a.Format = asked.Name, u.Guest, u.Saved, u.Format
				}
			}
		}
		return a, nil
	})
}

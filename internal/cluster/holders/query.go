package holders

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// asking selects the hosts to query for devices and guests, which a lease does not record.
type asking int

const (
	askNobody  asking = iota
	askHolders        // live holders only
	listHere          // a listing that queries no host
	listEverywhere
)

// Show returns the holders of one volume. It reads the lease and queries each live holder, and retries briefly while
// the lock is being converted.
func (l *Locks) Show(ctx context.Context, name string) (api.Lock, error) {
	v, err := l.Catalog.Lookup(ctx, name)
	if err != nil {
		return api.Lock{}, err
	}
	const tries, pause = 3, 300 * time.Millisecond
	for try := 1; ; try++ {
		one := l.observe(ctx, v.VG, []model.Volume{v}, askHolders)[0]
		if (one.Converting || one.odd) && try < tries && l.pause(ctx, pause) == nil {
			continue
		}
		if one.Attr, err = l.Attr(ctx, v.Name()); err != nil {
			l.Log.Debug("cannot read lv_attr", "volume", v.Name(), "err", err)
		}
		return one.Lock, nil
	}
}

// List returns the holders of each volume in a VG, or in all managed VGs. If cluster is set, it also queries every host.
func (l *Locks) List(ctx context.Context, vg string, cluster bool) ([]api.Lock, error) {
	vgs, err := l.Catalog.ManagedVGs(ctx, vg)
	if err != nil {
		return nil, err
	}
	ask := listHere
	if cluster {
		ask = listEverywhere
	}
	all := []api.Lock{}
	for _, name := range vgs {
		vols, err := l.Catalog.Inventory(ctx, name)
		if err != nil {
			return nil, err
		}
		for _, seen := range l.observe(ctx, name, vols, ask) {
			all = append(all, seen.Lock)
		}
		l.forget(ctx, vols)
	}
	return all, nil
}

// observedLock is a Lock with the data needed to update its hint.
type observedLock struct {
	api.Lock
	volume model.Volume
	odd    bool // a lease and its holder contradict each other
}

// observe returns the locks of volumes in one VG, in the same order, and corrects their hints.
func (l *Locks) observe(ctx context.Context, vg string, vols []model.Volume, ask asking) []observedLock {
	if len(vols) == 0 {
		return nil
	}
	var leases map[string][]model.Holder
	var leaseErr error
	claimed := l.Scope.Members(vg) != nil
	if !claimed {
		leases, leaseErr = l.leases(ctx, vg, vols, ask >= listHere)
	}
	hints := l.hints(ctx, vols[0].ID.VG)
	r := l.newRound(vg)
	r.self(ctx)
	switch ask {
	case askHolders:
		r.ask(ctx, liveNames(leases))
	case listEverywhere:
		r.askAll(ctx)
	case askNobody, listHere:
	}
	if claimed {
		r.askAll(ctx)
	} else {
		r.fallBack(ctx, vols, leases, hints)
	}
	all := make([]observedLock, len(vols))
	for i, v := range vols {
		s := observedLock{volume: v, Lock: api.Lock{Volume: v.Name(), UUID: v.ID.LV, Hosts: []api.LockHost{}}}
		holders, known := leases[v.LockLV]
		switch {
		case known:
			r.byLease(&s, holders)
		case claimed:
			r.byClaims(&s)
		default:
			r.byReplies(&s, hints[v.ID], leaseErr)
		}
		all[i] = s
	}
	l.correct(ctx, all, hints)
	return all
}

// leases returns the holders of volumes by LockLV. A missing entry is unknown, and the error gives the reason.
func (l *Locks) leases(ctx context.Context, vg string, vols []model.Volume, listing bool) (map[string][]model.Holder, error) {
	if len(vols) == 1 && !listing {
		v := vols[0]
		holders, err := l.Leases.Holders(ctx, v)
		if err != nil {
			return nil, err
		}
		return map[string][]model.Holder{v.LockLV: holders}, nil
	}
	return l.Leases.HoldersAll(ctx, vg, vols)
}

func liveNames(leases map[string][]model.Holder) []string {
	var names []string
	for _, holders := range leases {
		for _, h := range holders {
			if h.State == model.HostLive && h.Host != "" && !h.Self {
				names = append(names, h.Host)
			}
		}
	}
	return names
}

// fallBack queries other hosts about unreadable leases: first the recorded holders, then all hosts if a volume is
// still undetermined.
func (r *round) fallBack(ctx context.Context, vols []model.Volume, leases map[string][]model.Holder, hints map[model.VolumeID]model.LockHint) {
	var doubtful []model.Volume
	var recorded []string
	for _, v := range vols {
		if _, known := leases[v.LockLV]; known {
			continue
		}
		doubtful = append(doubtful, v)
		if h := hints[v.ID]; h.Mode == model.ModeEX {
			recorded = append(recorded, h.Host)
		}
	}
	r.ask(ctx, recorded)
	for _, v := range doubtful {
		if r.exclusive(v) == "" {
			r.askAll(ctx)
			return
		}
	}
}

// exclusive returns the name of the host, possibly this one, that reports an exclusive lock on a volume, or "".
func (r *round) exclusive(v model.Volume) string {
	for name, s := range r.replies {
		if s.err == nil && s.locks[v.LockLV].Mode == string(model.ModeEX) {
			if name == "" {
				return r.l.Host
			}
			return name
		}
	}
	return ""
}

// byLease fills in a lock from its lease and adds the responses of the hosts.
func (r *round) byLease(s *observedLock, holders []model.Holder) {
	s.Known = r.l.Leases.Source(r.vg)
	s.Converting = converting(holders)
	seen := map[string]bool{}
	for _, h := range holders {
		name := h.Label()
		if h.Self {
			name = ""
		}
		seen[name] = true
		host := r.host(s.volume, name, h.Self)
		host.Holder = api.Holder{Host: h.Label(), HostID: h.HostID, Mode: string(h.Mode), State: string(h.State), FreeIn: h.FreeIn}
		s.Hosts = append(s.Hosts, host)
		answer, asked := r.replies[name]
		switch {
		case !asked:
		case answer.err != nil:
			s.Silent = append(s.Silent, h.Label())
		case answer.locks[s.volume.LockLV].Mode != string(h.Mode) && !s.Converting:
			s.odd = true
			s.Problem = fmt.Sprintf("the lease shows %s (%s), but lvmlockd on that host reports %s; the lock has just changed or is orphaned", h.Label(), h.Mode, modeOf(answer.locks[s.volume.LockLV]))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.replies)) {
		answer := r.replies[name]
		local := answer.locks[s.volume.ID.LV]
		if answer.err != nil || seen[name] {
			continue
		}
		if mode := answer.locks[s.volume.LockLV].Mode; mode != "" && mode != string(model.ModeOff) {
			s.odd = true
			s.Problem = fmt.Sprintf("%s reports a lock (%s) that the lease does not confirm; the lock has just changed, or sanlock has failed on that host", r.label(name), mode)
		} else if !local.Active {
			continue
		}
		host := r.host(s.volume, name, name == "")
		host.Holder = api.Holder{Host: r.label(name), HostID: answer.HostID, Mode: string(model.ModeOff), State: string(model.HostLive)}
		s.Hosts = append(s.Hosts, host)
	}
	s.order()
}

// byReplies fills in a lock from the responses of the hosts when the lease is unreadable.
func (r *round) byReplies(s *observedLock, hint model.LockHint, leaseErr error) {
	exclusive := r.addReplies(s)
	s.Problem = "its lease is not at the offset that LVM reports"
	if leaseErr != nil {
		s.Problem = leaseErr.Error()
	}
	switch {
	case len(exclusive) > 1:
		s.Known, s.Problem = api.KnownUnknown, fmt.Sprintf("%s each report an exclusive lock, and the lease cannot be read", strings.Join(exclusive, " and "))
	case len(exclusive) == 1 && !r.queriedAll:
		s.Known = api.KnownHint
	case len(exclusive) == 1 || r.complete():
		s.Known = api.KnownPeers
	default:
		s.Known = api.KnownUnknown
	}
	if s.Known == api.KnownUnknown && hint.Since != 0 {
		s.Recorded = &api.RecordedHost{Host: hint.Host, Mode: string(hint.Mode), At: time.UnixMilli(hint.Since)}
	}
}

// byClaims fills in a lock from the claims in a VG without lvmlockd. No claim takes precedence, so all members must
// have responded.
func (r *round) byClaims(s *observedLock) {
	exclusive := r.addReplies(s)
	switch {
	case len(exclusive) > 1:
		s.Known, s.Problem = api.KnownUnknown, fmt.Sprintf("ALARM: %s each claim the volume exclusively because a running host was declared fenced; stop the guest on all but one host, then check its file systems", strings.Join(exclusive, " and "))
	case r.complete():
		s.Known = api.KnownPeers
	default:
		s.Known, s.Problem = api.KnownUnknown, "not every member of "+r.vg+" responded"
	}
}

// addReplies adds the responses of the hosts and returns the exclusive holders.
func (r *round) addReplies(s *observedLock) (exclusive []string) {
	for name, answer := range r.replies {
		lock, local := answer.locks[s.volume.LockLV], answer.locks[s.volume.ID.LV]
		if answer.err != nil || modeOf(lock) == model.ModeOff && !local.Active {
			continue
		}
		host := r.host(s.volume, name, name == "")
		host.Holder = api.Holder{Host: r.label(name), HostID: answer.HostID, Mode: string(modeOf(lock)), State: string(model.HostLive)}
		s.Hosts = append(s.Hosts, host)
		if modeOf(lock) == model.ModeEX {
			exclusive = append(exclusive, host.Host)
		}
	}
	s.order()
	s.Silent = r.silent()
	slices.Sort(exclusive)
	return exclusive
}

// host returns one host's view of a volume.
func (r *round) host(v model.Volume, name string, self bool) api.LockHost {
	h := api.LockHost{Self: self, Active: api.Unknown, Open: api.Unknown, Guests: []string{}}
	answer, asked := r.replies[name]
	if !asked || answer.err != nil {
		return h
	}
	local := answer.locks[v.ID.LV]
	h.Active, h.Open, h.Use = api.YesNo(local.Active), api.YesNo(local.Open), local.Use
	h.Orphan = answer.locks[v.LockLV].Orphan
	h.Guests = append(h.Guests, local.Guests...)
	return h
}

// label returns the display name of a host.
func (r *round) label(name string) string {
	if name == "" {
		return r.l.Host
	}
	return name
}

// order sorts holders before hosts on which the volume is only active, then by name.
func (s *observedLock) order() {
	off := func(h api.LockHost) int {
		if h.Mode == string(model.ModeOff) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(s.Hosts, func(a, b api.LockHost) int {
		if d := off(a) - off(b); d != 0 {
			return d
		}
		return strings.Compare(a.Host, b.Host)
	})
}

// converting reports whether a lease has both an owner and live shared holders. The owner is then attempting a
// conversion to exclusive mode, which may fail.
func converting(holders []model.Holder) bool {
	ex, sh := false, false
	for _, h := range holders {
		if h.Converting {
			return true
		}
		ex, sh = ex || h.Mode == model.ModeEX, sh || h.Mode == model.ModeSH
	}
	return ex && sh
}

func modeOf(l api.LocalLock) model.LockMode {
	if l.Mode == "" {
		return model.ModeOff // not listed
	}
	return model.LockMode(l.Mode)
}

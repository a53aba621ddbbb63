package san

import (
	"time"
)

// silence stops the host's lease renewals.
func (st *state) silence(hs *hostState, now time.Time) {
	for vg := range hs.Spaces {
		if d := st.VGs[vg].Deltas[hs.ID]; d != nil && d.SilentAt == 0 && !d.Free {
			d.SilentAt = now.UnixNano()
		}
	}
}

// StopLvmlockd kills lvmlockd. Its locks become orphans, which sanlock continues to hold.
func (h *Host) StopLvmlockd() error {
	return h.change("stop lvmlockd", func(_ *state, hs *hostState) error {
		hs.LockdDown = true
		for _, l := range hs.Locks {
			l.Orphan = l.Mode != "un"
		}
		return nil
	})
}

// StartLvmlockd restarts lvmlockd. With adopt, it takes over the orphans. Otherwise, the lockspaces remain inactive
// until the host reboots, even if lockstart succeeds.
func (h *Host) StartLvmlockd(adopt bool) error {
	return h.change("start lvmlockd", func(_ *state, hs *hostState) error {
		if !hs.LockdDown {
			return nil
		}
		hs.LockdDown = false
		for _, l := range hs.Locks {
			l.Orphan = l.Orphan && !adopt
		}
		for _, sp := range hs.Spaces {
			sp.Inactive = !adopt
		}
		return nil
	})
}

// KillSanlock kills sanlock on a host without a watchdog. Renewals stop, the devices remain, and lvmlockd still lists
// its locks.
func (h *Host) KillSanlock() error {
	return h.change("kill sanlock", func(st *state, hs *hostState) error {
		st.silence(hs, h.san.now(st))
		hs.SanlockDown = true
		return nil
	})
}

// Stall stops only the host's renewals, as a hung path to the storage does. Resume restarts them, even after expiry.
func (h *Host) Stall() error {
	return h.change("stall", func(st *state, hs *hostState) error {
		st.silence(hs, h.san.now(st))
		return nil
	})
}

// Resume ends Stall.
func (h *Host) Resume() error {
	return h.change("resume", func(st *state, hs *hostState) error {
		for vg := range hs.Spaces {
			if d := st.VGs[vg].Deltas[hs.ID]; d != nil {
				d.SilentAt = 0
			}
		}
		return nil
	})
}

// SetExpiry changes Options.Expiry, also for hosts that are already silent.
func (s *SAN) SetExpiry(d time.Duration) error {
	return s.update(func(st *state) error {
		st.Expiry = d
		return nil
	})
}

// ExpiresWithin reports whether the host's leases in a started lockspace expire within d, or have expired.
func (h *Host) ExpiresWithin(d time.Duration) (expires bool) {
	_ = h.san.view(func(st *state) error { // an unreadable state shows no expiry
		hs := st.Hosts[h.name]
		for vg := range hs.Spaces {
			silent := st.VGs[vg].Deltas[hs.ID].SilentAt
			expires = expires || silent != 0 && h.san.now(st).Add(d).After(time.Unix(0, silent).Add(st.expiry()))
		}
		return nil
	})
	return expires
}

// LockRow is a row of the lock table: one holder of a lease.
type LockRow struct {
	Volume string // vg/lv
	Host   string
	HostID int
	Mode   string // "ex" or "sh"
	State  HostLiveness
	// Stale is set if the owner is dead or has rebooted, so that the lease no longer protects the volume.
	Stale bool
}

// Locks returns the leases on disk, as seen by a host that has always been in the lockspace.
func (s *SAN) Locks() ([]LockRow, error) {
	var rows []LockRow
	err := s.view(func(st *state) error {
		now := s.now(st)
		for _, vg := range st.vgsByName() {
			// Such an observer knows the liveness of every host.
			obs := &hostState{Spaces: map[string]*space{vg.Name: {}}}
			for _, lv := range vg.LVs {
				l := vg.Leases[lv.Offset]
				if l == nil {
					continue
				}
				row := func(id int, gen int64, mode string) LockRow {
					r := LockRow{Volume: vg.Name + "/" + lv.Name, HostID: id, Mode: mode}
					r.State, r.Stale = st.liveness(now, vg, obs, id), !st.holds(now, vg, obs, id, gen)
					if h := st.hostByID(id); h != nil {
						r.Host = h.Name
					}
					return r
				}
				if l.Timestamp != 0 {
					rows = append(rows, row(l.Own, l.Gen, "ex"))
				}
				for _, sh := range l.SH {
					rows = append(rows, row(sh.ID, sh.Gen, "sh"))
				}
			}
		}
		return nil
	})
	return rows, err
}

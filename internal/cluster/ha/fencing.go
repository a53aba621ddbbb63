package ha

import (
	"context"
	"time"

	"virtlvm/internal/base/tolerate"
)

// requestFencing has lvmlockd fence the failing host of a guest, whose leases never expire. With `--setlockargs persist`, lvmlockd
// removes a host's reservation key when a lock request meets one of its leases and sanlock reports it as failed (res_process in
// lvmlockd-core.c). Until then, and without reservations, the request is refused. A running guest holds its record.
func (s *Supervisor) requestFencing(ctx context.Context, g guest) {
	key := g.Volume.VG + "/" + g.Guest.Run.Host.Name
	last, hasAsked := s.fencedAt[key]
	isDue := !hasAsked || s.Uptime()-last >= idlePause
	if !isDue || !g.Rules().Allows(s.Host) {
		return
	}
	tolerate.Log(ctx, "request the record of "+g.Name, s.RequestLock(ctx, g.Volume))
	if s.fencedAt == nil {
		s.fencedAt = map[string]time.Duration{}
	}
	s.fencedAt[key] = s.Uptime()
}

package lease

import (
	"maps"
	"time"

	"virtlvm/internal/base/model"
)

// verdict is what `sanlock client gets` has last said about a lockspace, with the table of that moment.
type verdict struct {
	gets
	table []hostStatus
}

func (r *Reader) keepVerdict(vg string, table []hostStatus, seen gets) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdicts[vg] = verdict{seen, table}
}

// standingVerdict returns the last verdict on a lockspace if a new table proves that sanlock would repeat it. That saves
// one program in each query of a healthy cluster.
func (r *Reader) standingVerdict(vg string, table []hostStatus) (seen gets, stands bool) {
	r.mu.Lock()
	last := r.verdicts[vg]
	r.mu.Unlock()
	if !last.ready || len(table) != len(last.table) {
		return gets{}, false
	}
	now := int64(r.monotonic() / time.Second)
	for i, host := range table {
		if !last.holdsFor(last.table[i], host, now) {
			return gets{}, false
		}
	}
	seen = last.gets
	seen.hosts = maps.Clone(seen.hosts)
	return seen, true
}

// holdsFor reports whether a live host has kept renewing its lease, or one that is gone has written nothing since.
func (v verdict) holdsFor(was, is hostStatus, now int64) bool {
	if is.id != was.id || is.gen != was.gen || is.name != was.name {
		return false
	}
	hasLeft := was.timestamp == 0
	if hasLeft {
		return is.timestamp == 0
	}
	seen := v.hosts[int(is.id)]
	switch {
	case seen.gen != is.gen:
		return false
	case seen.state == model.HostDead:
		return is.timestamp == was.timestamp
	case seen.state == model.HostLive:
		silence := max(now, is.lastCheck) - is.lastLive
		return is.timestamp != 0 && is.lastLive > 0 && silence <= silentFactor*is.ioTimeout
	}
	return false
}

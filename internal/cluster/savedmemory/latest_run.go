package savedmemory

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
)

// A start changes no volume that lacks the mark of a save. If a save has left no mark, as under a release before 0.4.0 or after a
// failure of its host, only the hosts' records show whether the guest has run since.

var callLatestRun = api.PeerCall[runQuery, latestRun]{Path: "/v1/peer/latest-run", MaxBody: api.MaxSmallRequest}

type runQuery struct {
	UUID string `json:"uuid"`
}

// latestRun is what a host has recorded of a guest. It is zero if the guest has not run there.
type latestRun struct {
	Time time.Time `json:"time"`           // of its end, or else of its start
	Open bool      `json:"open,omitempty"` // nobody has seen it end
	End  string    `json:"end,omitempty"`  // see running.Run
}

// RunRoute tells another host of a guest's latest run.
func (g *Guard) RunRoute() api.PeerRoute {
	return callLatestRun.Handle(func(_ context.Context, _ string, q runQuery) (latestRun, error) { return g.latestRunHere(q.UUID), nil })
}

func (g *Guard) latestRunHere(uuid string) latestRun {
	r := g.Runs.Read(uuid)
	return latestRun{Time: r.Time, Open: r.Boot != "", End: r.End}
}

// outdates reports whether a run cannot have ended with the save of an image, or a volume was written after that run.
func (r latestRun) outdates(im image, m mark) bool {
	if m.state == stateWritten && r.Time.UnixMilli() < m.at {
		return true
	}
	if r.Open { // its host may have failed just after a managed save
		return !im.managed || im.precedes(r.Time.UnixMilli())
	}
	// libvirt's log, from which the reason may have been read, also has the failure of a later start.
	mayBeSave := slices.Contains([]string{"saved", "failed", "unknown", "-", ""}, r.End)
	return !mayBeSave
}

// checkLatestRun refuses images whose save no mark records, if the guest has run since.
func (g *Guard) checkLatestRun(ctx context.Context, d *domain.Domain, images []image, vols []model.Volume) error {
	unmarked := slices.DeleteFunc(slices.Clone(vols), func(v model.Volume) bool { return markOf(v).state == stateSaved })
	if len(unmarked) == 0 {
		return nil
	}
	latest, err := g.findLatestRun(ctx, d.UUID, unmarked[0].VG)
	if err != nil {
		return api.Errorf(api.KindUnknown, "cannot determine whether it has run since its memory was saved: %v; try again, or see %s",
			err, manual)
	}
	for _, v := range unmarked {
		for _, im := range images {
			if latest.outdates(im, markOf(v)) {
				return outdatedOn(v, adviceFor(im, d.Name))
			}
		}
	}
	return nil
}

// findLatestRun asks the live hosts of a VG. The host that has saved the guest may well be down.
func (g *Guard) findLatestRun(ctx context.Context, uuid, vg string) (latestRun, error) {
	latest := g.latestRunHere(uuid)
	if !g.e.Remote.Configured() {
		return latest, nil
	}
	hosts, err := g.e.Cluster.LiveHosts(ctx, vg)
	if err != nil {
		return latest, err
	}
	for _, host := range hosts {
		if host == g.e.Host {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, peerTimeout)
		there, err := callLatestRun.Do(asking, g.e.Remote, host, runQuery{UUID: uuid})
		cancel()
		if err != nil {
			return latest, err
		}
		if there.Time.After(latest.Time) {
			latest = there
		}
	}
	return latest, nil
}

package migration

import (
	"context"
	"errors"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/libvirt/running"
)

const topicSplitBrain = "split brain "

// conflictGrace is how long the source may keep its shared locks before split brain is suspected.
const conflictGrace = 2 * time.Second

// checkSplitBrain reports guests that run on two hosts. libvirt allows this if the connection breaks after the
// destination resumes the guest and before the source learns of it. It lasts if checkResumedSource cannot act.
func (mo *Monitor) checkSplitBrain(ctx context.Context) {
	type pair struct{ uuid, guest, host string }
	since := map[pair]time.Time{}
	found := map[string]bool{}
	for h := range mo.Holds.All() {
		v := mo.Health.Volume(h.Volume)
		if v.Conflict.State == model.HostLive && model.IsGuest(h.Owner) && h.Phase == model.PhaseHeld {
			p := pair{h.Owner, h.Guest, v.Conflict.Label()}
			if earliest, isKnown := since[p]; !isKnown || v.Pending.Since.Before(earliest) {
				since[p] = v.Pending.Since
			}
		}
	}
	var all sync.WaitGroup
	for p, since := range since {
		lasts := mo.Now().Sub(since) // negative if the clock was set back
		if 0 <= lasts && lasts < conflictGrace || !mo.guestRuns(p.uuid) {
			continue
		}
		topic := topicSplitBrain + p.uuid + " " + p.host
		found[topic] = true
		all.Go(func() {
			mo.Health.Set(topic, mo.splitBrain(mo.Branch(ctx, topic), p.uuid, p.guest, p.host, since))
		})
	}
	all.Wait()
	mo.Health.ClearExcept(topicSplitBrain, found)
}

func (mo *Monitor) guestRuns(uuid string) bool {
	snap, err := mo.Guests.Observe()
	g := snap.ByUUID[uuid]
	return err == nil && g.Alive == running.Alive && g.State == "running"
}

// splitBrain returns the problem to report if a local guest also runs, or may run, on host.
func (mo *Monitor) splitBrain(ctx context.Context, uuid, guest, host string, since time.Time) *alarm.Problem {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	there, err := api.CallGuest.Do(ctx, mo.Remote, host, api.GuestQuery{UUID: uuid})
	about := alarm.About{Guest: guest, UUID: uuid, Peer: host}
	switch {
	case err == nil && there.Runs && mo.isolated(ctx, uuid):
		about.Detail = "the stale domain is isolated from its volumes and cannot write"
		return alarm.ResumedSource.Raise(about)
	case err == nil && there.Runs:
		return alarm.SplitBrain.Raise(about)
	case err != nil && mo.Now().Sub(since) > lifecycle.StartGrace && !errors.Is(err, executor.ErrNoPeers):
		return alarm.MaybeTwice.If(err, about)
	}
	return nil
}

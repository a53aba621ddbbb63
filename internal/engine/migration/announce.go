package migration

import (
	"cmp"
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/running"
)

// A destination with the gate announces its takeover before the guest runs:
//
//  1. The prepare hook stores an Arrival.
//  2. The started hook finds that libvirt uses the gate, and promises the source to follow step 3.
//  3. At the first resume, the gate has the source record the takeover. If that fails, it sets a Mark on the SAN.
//
// A source that has the promise, and finds neither record after the destination's locks are gone, knows that the guest
// never ran there. Without the promise, it concludes nothing from their absence. See also retract.go.

// announcement is a message from the destination about one migration.
type announcement struct {
	UUID  string `json:"uuid"`
	Grant string `json:"grant"`
	VG    string `json:"vg,omitempty"` // of the Mark
}

// takeoverAnswer confirms that the source has recorded a takeover, unless it has continued instead.
type takeoverAnswer struct {
	Continued bool `json:"continued,omitempty"`
}

var (
	callPromise  = api.PeerCall[announcement, api.None]{Path: "/v1/peer/handoff-promise", MaxBody: api.MaxSmallRequest}
	callTakeover = api.PeerCall[announcement, takeoverAnswer]{Path: "/v1/peer/handoff-takeover", MaxBody: api.MaxSmallRequest}
)

// promiseTimeout bounds the delay of the started hook.
const promiseTimeout = 5 * time.Second

// expectArrival replaces the gate's state of the guest's previous run.
func (dst *Destination) expectArrival(uuid string, grant model.Grant) error {
	arrival := &gate.Arrival{Grant: grant.ID, Peer: grant.Peer, Attempt: dst.History.AttemptOf(uuid)}
	_, err := dst.Gate.Update(uuid, func(s *gate.State) { *s = gate.State{Arrival: arrival} })
	return err
}

// Starting clears the gate's state before an ordinary start. The volumes are held, so no source awaits an answer any more.
func (dst *Destination) Starting(uuid string) error { return dst.Gate.Forget(uuid) }

// Promise follows the launch of any guest. For a migration, it tells the source that the gate will announce a takeover.
func (dst *Destination) Promise(ctx context.Context, d *domain.Domain) error {
	handedOver := dst.takeHandedOver(d.UUID)
	state, err := dst.Gate.Read(d.UUID)
	if err != nil || state.Arrival == nil || !state.Arrival.Launched {
		return err
	}
	if !slices.ContainsFunc(d.Disks, asksLockDriver) {
		return nil
	}
	arrival := state.Arrival
	var mark gate.Mark
	if vg := dst.markVG(d.UUID, handedOver); vg != "" {
		mark = gate.NewMark(vg, arrival.Peer, arrival.Grant)
	}
	err = dst.Gate.UpdateArrival(d.UUID, func(a *gate.Arrival) {
		a.Gated = true
		a.Mark = cmp.Or(a.Mark, mark) // the hook call may be a repetition
	})
	if err != nil || mark.IsZero() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, promiseTimeout)
	defer cancel()
	err = callPromise.Send(ctx, dst.Remote.Idempotent(), arrival.Peer, announcement{UUID: d.UUID, Grant: arrival.Grant, VG: mark.VG})
	if err != nil { // the promise may have arrived, so it binds
		dst.Log.Warn("the source of a migration may need the network to recover from a failure", "guest", d.Name, "err", err)
	}
	return nil
}

// asksLockDriver reports whether libvirt names a disk to its lock driver at each resume.
func asksLockDriver(disk domain.Disk) bool {
	return disk.Drive() && disk.Role != model.RoleReadOnly && !disk.Source.Empty()
}

func (dst *Destination) takeHandedOver(uuid string) map[model.VolumeID]bool {
	dst.mu.Lock()
	defer dst.mu.Unlock()
	volumes := dst.handedOver[uuid]
	delete(dst.handedOver, uuid)
	return volumes
}

// markVG returns a VG in which the source can see this host's lock for the guest and read a tag, or "".
func (dst *Destination) markVG(uuid string, handedOver map[model.VolumeID]bool) string {
	for _, h := range dst.Holds.HoldsBy(uuid) {
		canTag := dst.Locks.Scope.CheckMutable(h.VG()) == nil
		if h.Mode == model.ModeEX && handedOver[h.Volume] && canTag {
			return h.VG()
		}
	}
	return ""
}

// Announce tells the source that the guest is about to run here. The guest is paused meanwhile, so nothing is journalled.
func (dst *Destination) Announce(ctx context.Context, call api.HookCall) api.HookVerdict {
	state, err := dst.Gate.Read(call.UUID)
	var answer takeoverAnswer
	if err == nil && state.Arrival != nil {
		answer, err = callTakeover.Do(ctx, dst.Remote, state.Arrival.Peer, announcement{UUID: call.UUID, Grant: state.Arrival.Grant})
	}
	if err != nil {
		dst.Log.Warn("cannot announce a takeover to the source", "guest", call.Guest, "err", err)
		return api.HookVerdict{Allow: true}
	}
	if answer.Continued {
		return api.HookVerdict{Message: "guest " + message.Quote(call.Guest) + " has continued on " + state.Arrival.Peer +
			" after its migration, and this copy is stale; run " + api.Advise("virsh destroy %s", call.Guest).String() + " on this host"}
	}
	return api.HookVerdict{Allow: true, Announced: true}
}

// AnnouncementRoutes returns the routes on which a source receives announcements.
func (src *Source) AnnouncementRoutes() []api.PeerRoute {
	return []api.PeerRoute{callPromise.Handle(src.notePromise), callTakeover.Handle(src.noteTakeover), callRetract.Handle(src.noteRetraction)}
}

// concerns compares the job, because a repeated request replaces the grant. d may be nil.
func (a announcement) concerns(d *gate.OutgoingMigration, peer string) bool {
	if d == nil || d.Peer != peer {
		return false
	}
	return handoff.Granted(model.Grant{ID: a.Grant}, running.Job{Async: running.JobOut, Started: d.JobStarted})
}

func (src *Source) notePromise(_ context.Context, peer string, a announcement) (api.None, error) {
	_, err := src.Gate.Update(a.UUID, func(s *gate.State) {
		if a.concerns(s.Departure, peer) {
			s.Departure.Mark = gate.NewMark(a.VG, src.Host, a.Grant)
		}
	})
	return api.None{}, err
}

func (src *Source) noteTakeover(_ context.Context, peer string, a announcement) (takeoverAnswer, error) {
	var answer takeoverAnswer
	_, err := src.Gate.Update(a.UUID, func(s *gate.State) {
		if !a.concerns(s.Departure, peer) {
			return
		}
		answer.Continued = s.Departure.Open
		if !answer.Continued {
			s.Departure.TakeOver()
		}
	})
	return answer, err
}

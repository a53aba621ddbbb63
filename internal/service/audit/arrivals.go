package audit

import (
	"cmp"
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/clusterlog"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/libvirt/running"
)

// libvirt calls the last hook of an incoming migration before it transfers the memory. The migration has succeeded when the guest
// is there without its job, and has failed if its QEMU ends before.

// arrival is an incoming migration whose QEMU has started.
type arrival struct {
	action
	run      running.Run
	isShared bool
	// request receives the entry of the person who has asked for the migration, or is closed without one.
	request chan Request
}

// Arriving implements lifecycle.Witness.
func (v *Libvirt) Arriving(call api.HookCall, run running.Run, isShared bool) {
	if strings.HasPrefix(call.Guest, api.TestGuestPrefix) {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.arrivals[call.UUID].run.ID == run.ID { // the hook has repeated its call
		return
	}
	in := arrival{action{api.LogLibvirtMigrate, call.Guest, call.UUID}, run, isShared, make(chan Request, 1)}
	if v.arrivals == nil {
		v.arrivals = map[string]arrival{}
	}
	v.arrivals[call.UUID] = in

	a := v.attempts[call.UUID]
	v.work.Go(func() {
		defer close(in.request)
		if a == nil || a.Command != api.LogLibvirtMigrate || a.actor().Ours {
			return
		}
		e := in.entry()
		e.Time = a.began
		e.User = a.actor().User
		e.Result = api.AuditRunning
		e.Detail = a.actor().client()
		in.request <- Request{v.Log, v.Log.History.Record(e)}
	})
}

// GuestsObserved receives the guests of each pass of the engine. It does not block.
func (v *Libvirt) GuestsObserved(_ context.Context, now running.Snapshot) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for uuid, in := range v.arrivals {
		guest, isListed := now.ByUUID[uuid]
		if isListed && guest.Alive == running.Alive && guest.Job.Async != running.JobIn {
			delete(v.arrivals, uuid)
			v.work.Go(func() {
				v.recordMigrated(in)
				in.answer(api.AuditSucceeded, "")
			})
		}
	}
}

// endArrival decides a migration whose QEMU has ended before a pass has seen its result. It returns false if that has failed.
func (v *Libvirt) endArrival(uuid string, end lifecycle.End) (hasArrived bool) {
	v.mu.Lock()
	in, isOpen := v.arrivals[uuid]
	delete(v.arrivals, uuid)
	v.mu.Unlock()
	if !isOpen {
		return true
	}

	if holdsHaveSettled := in.isShared && !end.WasCopy; holdsHaveSettled || end.ProvesArrival() {
		v.recordMigrated(in)
		v.work.Go(func() { in.answer(api.AuditSucceeded, "") })
		return true
	}
	reason := "the guest has not arrived (" + cmp.Or(end.End, api.Unknown) + ")"
	v.work.Go(func() { in.answer(api.AuditFailed, reason) })
	return false
}

func (v *Libvirt) recordMigrated(in arrival) {
	e := asEvent(in.entry(), clusterlog.GuestMigrated, in.Guest+" has arrived by a live migration")
	e.ID = "arrival/" + in.run.ID
	v.Log.History.Record(e)
}

// answer ends the entry of the person, if there is one.
func (in arrival) answer(result, reason string) {
	if request, isPersons := <-in.request; isPersons {
		request.End(result, strings.TrimSuffix(request.entry.Detail+": "+reason, ": "))
	}
}

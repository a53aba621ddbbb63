package guestsync

import (
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
)

// libvirt deletes the newest TPM state of a guest in two cases: on the source of 'virsh migrate --offline --undefinesource',
// and on a host to which the guest has migrated without its definition, when it stops. A registered guest has the state in
// its record. That of any other guest is copied here.

// Labels of state that is kept next to a guest's own.
const (
	labelTransient = "transient" // the final state of a guest without a definition
	labelArriving  = "arriving"  // the same, if its migration was not known to be complete
	labelOlder     = "older"     // state that a newer copy has replaced
)

// ownMoveLife is how long virsh may take to reach the destination's hook after MovingState.
const ownMoveLife = 2 * time.Minute

var callTPM = api.PeerCall[tpmQuery, tpmAnswer]{Path: "/v1/peer/registry/tpm", Feature: api.FeatureSavedMemory}

type tpmQuery struct {
	UUID string `json:"uuid"`
	Name string `json:"name"`
	// Transient asks for the state with labelTransient, instead of that of a defined guest.
	Transient bool `json:"transient,omitempty"`
}

type tpmAnswer struct {
	// Safe is set if the state needs no copy, because the guest is running or a command moves it.
	Safe     bool            `json:"safe,omitempty"`
	State    gueststate.Item `json:"state,omitzero"`
	Modified time.Time       `json:"modified,omitzero"`
}

// tpmPath returns where an unregistered guest keeps the state of its emulated TPM, or "".
func (r *Registry) tpmPath(dom *domain.Domain) string {
	if dom == nil || len(dom.TPMs) == 0 || r.notes.get(dom.UUID).VG != "" {
		return ""
	}
	for _, l := range gueststate.Locations(dom, r.Resolver) {
		if l.Name == gueststate.TPM {
			return r.Resolver.Root + l.Path
		}
	}
	return ""
}

// keptTPMPath is next to libvirt's default location, so that it can be found without a definition.
func (r *Registry) keptTPMPath(uuid, label string) string {
	return gueststate.KeptPath(r.Resolver.Root+gueststate.LibvirtDir+"/swtpm/"+uuid, label)
}

func readTPM(path string) (a tpmAnswer, err error) {
	a.State, err = gueststate.Capture(path)
	if err != nil || !a.State.Exists() {
		return a, err
	}
	a.Modified, err = gueststate.Modified(path)
	return a, err
}

// MovingState announces an offline migration from this host by a command that moves the guest's state itself.
func (r *Registry) MovingState(uuid string) { r.ownMoves.Store(uuid, r.engine.Now()) }

// answerTPM answers callTPM.
func (r *Registry) answerTPM(_ context.Context, _ string, q tpmQuery) (tpmAnswer, error) {
	if err := checkUUID(q.UUID); err != nil {
		return tpmAnswer{}, err
	}
	if q.Transient {
		return readTPM(r.keptTPMPath(q.UUID, labelTransient))
	}
	announced, found := r.ownMoves.LoadAndDelete(q.UUID)
	commanded := found && r.engine.Now().Sub(announced.(time.Time)) < ownMoveLife
	if commanded || r.liveness(q.UUID) == running.Alive {
		return tpmAnswer{Safe: true}, nil
	}
	local, err := r.files.search(q.UUID, q.Name)
	path := r.tpmPath(local.domain)
	if err != nil || path == "" {
		return tpmAnswer{}, err
	}
	return readTPM(path)
}

// newestTPM returns the newest state that hosts have, and an error if one of them has failed to answer.
func (r *Registry) newestTPM(ctx context.Context, hosts []string, q tpmQuery) (newest tpmAnswer, failed error) {
	type result struct {
		tpmAnswer
		err error
	}
	ctx, cancel := context.WithTimeout(ctx, savedTimeout)
	defer cancel()
	results := env.Map(hosts, func(host string) result {
		a, err := callTPM.Do(r.engine.Branch(ctx, "TPM state of "+host), r.engine.Remote, host, q)
		return result{a, err}
	})
	for i, got := range results {
		switch {
		case api.Outdated(got.err):
		case got.err != nil:
			failed = fmt.Errorf("cannot read its TPM state on %s: %s", hosts[i], executor.PeerMessage(got.err))
		case got.Safe:
			return got.tpmAnswer, nil
		case got.Modified.After(newest.Modified):
			newest = got.tpmAnswer
		}
	}
	return newest, failed
}

// installTPM writes state if it is newer than this host's, which is then set aside.
func (r *Registry) installTPM(dom *domain.Domain, offered tpmAnswer) error {
	if !offered.State.Exists() {
		return nil
	}
	path := r.tpmPath(dom)
	local, err := readTPM(path)
	if err != nil || local.State.Digest == offered.State.Digest || local.Modified.After(offered.Modified) {
		return err
	}
	all, err := r.Defined()
	if err != nil {
		return err
	}
	if other := gueststate.OtherUser(path[len(r.Resolver.Root):], dom.UUID, all, r.Resolver); other != "" {
		return inUse("cannot write its TPM state to %s, which guest %s uses on %s; give one of them another path", path, other, r.engine.Host)
	}
	if err := gueststate.Restore(path, offered.State, labelOlder); err != nil {
		return err
	}
	r.engine.Health.Event(api.EventGuest, dom.Name, "copied the newest TPM state of guest "+dom.Name+" to this host")
	return nil
}

// Migrating implements lifecycle.Registry. In an offline migration, it fetches the TPM state before the source can delete it.
func (r *Registry) Migrating(ctx context.Context, dom *domain.Domain) error {
	if r.tpmPath(dom) == "" || !r.engine.Remote.Configured() {
		return nil
	}
	live := len(r.engine.Holds.HoldsBy(dom.UUID)) > 0
	if live || r.liveness(dom.UUID) != running.Gone || !r.engine.Resolver.UsesManaged(ctx, dom) {
		return nil
	}
	newest, err := r.newestTPM(ctx, r.otherHosts(ctx), tpmQuery{UUID: dom.UUID, Name: dom.Name})
	if err != nil {
		return undetermined("%v; libvirt does not copy that state, so try again, or use 'virtlvm guest move --to-host'", err)
	}
	return r.installTPM(dom, newest)
}

// Releasing implements lifecycle.Registry. It keeps the TPM state of a guest that has migrated here without its definition.
func (r *Registry) Releasing(call api.HookCall) {
	if err := r.keepTPM(call); err != nil {
		r.engine.Health.Event(api.EventGuest, call.Guest, fmt.Sprintf("cannot keep the TPM state of guest %s: %v", call.Guest, err))
	}
}

func (r *Registry) keepTPM(call api.HookCall) error {
	holds := r.engine.Holds.HoldsBy(call.UUID)
	inPhase := func(p model.Phase) bool {
		return slices.ContainsFunc(holds, func(h model.Hold) bool { return h.Phase == p && h.Attempt.Seen })
	}
	ran := inPhase(model.PhaseHeld) || inPhase(model.PhaseIncoming)
	if !ran || len(call.XML) == 0 || call.Extra == "failed" || call.Extra == "migrated" {
		return nil
	}
	_, migrated, err := domain.GrantOf(call.XML)
	if err != nil || !migrated {
		return err
	}
	dom, err := domain.Parse(call.XML)
	if err != nil || r.tpmPath(dom) == "" {
		return err
	}
	local, err := r.files.search(dom.UUID, dom.Name)
	if err != nil || local.domain != nil {
		return err
	}
	state, err := gueststate.Capture(r.tpmPath(dom))
	if err != nil || !state.Exists() {
		return err
	}
	kept := r.keptTPMPath(dom.UUID, labelTransient)
	if inPhase(model.PhaseIncoming) { // it may be the empty TPM of a QEMU that has received nothing
		kept = r.keptTPMPath(dom.UUID, labelArriving)
	}
	if err := gueststate.Replace(kept, state, labelOlder); err != nil {
		return err
	}
	r.engine.Health.Event(api.EventGuest, dom.Name, fmt.Sprintf("guest %s has no definition here; its TPM state is kept in %s", dom.Name, kept))
	return nil
}

// recallTPM updates the TPM state of a starting guest that last ran without a definition on one of the hosts. Missing
// state stays missing, because that is how a TPM is reset.
func (r *Registry) recallTPM(ctx context.Context, dom *domain.Domain, hosts []string) error {
	path := r.tpmPath(dom)
	if path == "" || len(hosts) == 0 {
		return nil
	}
	newest, err := r.newestTPM(ctx, hosts, tpmQuery{UUID: dom.UUID, Transient: true})
	if err != nil { // a failed host must not keep its guests from starting
		r.engine.Log.Warn("a guest may start with outdated TPM state", "guest", dom.Name, "err", err)
	}
	if !newest.State.Exists() {
		return nil
	}
	local, err := gueststate.Capture(path)
	if err != nil || !local.Exists() {
		return err
	}
	return r.installTPM(dom, newest)
}

// purgeKeptTPM removes the copies of a deleted guest.
func (r *Registry) purgeKeptTPM(uuid string) error {
	for _, label := range []string{labelTransient, labelArriving} {
		if err := gueststate.Replace(r.keptTPMPath(uuid, label), gueststate.Item{}, labelOlder); err != nil {
			return err
		}
	}
	return nil
}

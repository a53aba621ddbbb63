package statesync

import (
	"context"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/libvirt/running"
	"virtlvm/internal/peer/hosts"
)

// libvirt deletes the newest TPM state of a guest in two cases: on the source of 'virsh migrate --offline --undefinesource',
// and on a host to which the guest has migrated without its definition, when it stops. A registered guest has the state in
// its record. For any other, the migrate hook prevents the loss (tpm_migration.go). The copy that is made here at a stop
// serves a guest that an earlier release has received.

// Labels of state that is kept next to a guest's own.
const (
	labelTransient = "transient" // the final state of a guest without a definition
	labelArriving  = "arriving"  // the same, if its migration was not known to be complete
	labelOlder     = "older"     // state that a newer copy has replaced

	// LabelDiverged is that of state from which no other host has continued. It is kept for good.
	LabelDiverged = "conflict"
)

// ownMoveLife is how long virsh may take to reach the destination's hook after MovingState.
const ownMoveLife = 2 * time.Minute

// tpmTimeout bounds the wait of a migrate hook for the answers to callTPM.
const tpmTimeout = 5 * time.Second

var callTPM = api.PeerCall[tpmQuery, tpmAnswer]{Path: "/v1/peer/registry/tpm"}

// tpmQuery is the request of callTPM.
type tpmQuery struct {
	UUID string `json:"uuid"`
	Name string `json:"name"` // only release 0.6.0 reads it
}

// tpmAnswer is the answer to callTPM.
type tpmAnswer struct {
	// Safe is set if the state needs no copy, because the guest is running or a command moves it.
	Safe bool `json:"safe,omitempty"`
}

// tpmPath returns where an unregistered guest keeps the state of its emulated TPM, or "".
func (s *States) tpmPath(dom *domain.Domain) string {
	if dom == nil || len(dom.TPMs) == 0 || s.registry.HasNote(dom.UUID) {
		return ""
	}
	for _, location := range gueststate.Locations(dom, s.resolver) {
		if location.Name == gueststate.TPM {
			return s.resolver.Root + location.Path
		}
	}
	return ""
}

// keptTPMPath returns where state with a label is kept. That is next to libvirt's default location, so that it can be
// found without a definition.
func (s *States) keptTPMPath(uuid, label string) string {
	return gueststate.KeptPath(s.resolver.Root+gueststate.LibvirtDir+"/swtpm/"+uuid, label)
}

// MovingState announces an offline migration from this host by a command that moves the guest's state itself.
func (s *States) MovingState(uuid string) { s.ownMoves.Store(uuid, s.engine.Now()) }

// answerTPM tells whether this host's state of an unregistered guest needs no copy.
func (s *States) answerTPM(_ context.Context, _ string, query tpmQuery) (tpmAnswer, error) {
	if err := CheckUUID(query.UUID); err != nil {
		return tpmAnswer{}, err
	}

	announced, found := s.ownMoves.LoadAndDelete(query.UUID)
	movedByCommand := found && s.engine.Now().Sub(announced.(time.Time)) < ownMoveLife
	return tpmAnswer{Safe: movedByCommand || s.registry.Liveness(query.UUID) == running.Alive}, nil
}

// askSafe reports whether a live host says that the state of a guest needs no copy. It also returns the hosts that may have it.
func (s *States) askSafe(ctx context.Context, dom *domain.Domain) (safe bool, silent hosts.Missing) {
	group := hosts.Others(ctx, s.engine.Cluster, s.engine.Host)
	if group.Unlisted != nil { // the source of the guest has joined its VG, so that lockspace is enough
		subject, _, err := s.subjectOf(ctx, dom)
		if err == nil && subject.vg != "" {
			group = hosts.Others(ctx, s.engine.Cluster, s.engine.Host, subject.vg)
		}
	}
	query := tpmQuery{UUID: dom.UUID, Name: dom.Name}
	answers, missing := hosts.Ask(ctx, group.Within(tpmTimeout), s.engine.Remote.Branching("TPM state of"), callTPM, nil, query)
	safe = slices.ContainsFunc(answers.Values(), func(answer tpmAnswer) bool { return answer.Safe })
	return safe, missing.Except(hosts.Down)
}

// Releasing receives the release hook. It keeps the TPM state of a guest that has migrated here without its definition.
func (s *States) Releasing(call api.HookCall) {
	s.logFailure(call.UUID, s.noteEnd(call))
	if err := s.keepTPM(call); err != nil {
		s.engine.Health.Event(api.EventGuest, call.Guest, fmt.Sprintf("cannot keep the TPM state of guest %s: %v", call.Guest, err))
	}
}

// keepTPM copies the TPM state of a guest that has ended, if libvirt is about to delete it.
func (s *States) keepTPM(call api.HookCall) error {
	holds := s.engine.Holds.HoldsBy(call.UUID)
	seenIn := func(phase model.Phase) bool {
		return slices.ContainsFunc(holds, func(h model.Hold) bool { return h.Phase == phase && h.Attempt.Seen })
	}
	arriving := seenIn(model.PhaseIncoming)
	ran := seenIn(model.PhaseHeld) || arriving
	failedOrLeft := call.Extra == "failed" || call.Extra == "migrated"
	if !ran || failedOrLeft || len(call.XML) == 0 {
		return nil
	}

	dom, state, err := s.transientTPM(call.XML)
	if err != nil {
		return err
	}
	if !state.Exists() {
		return nil
	}

	label := labelTransient
	if arriving { // it may be the empty TPM of a QEMU that has received nothing
		label = labelArriving
	}
	kept := s.keptTPMPath(dom.UUID, label)
	if err := gueststate.Replace(kept, state, labelOlder); err != nil {
		return err
	}
	text := fmt.Sprintf("guest %s has no definition here; its TPM state is kept in %s", dom.Name, kept)
	s.engine.Health.Event(api.EventGuest, dom.Name, text)
	return nil
}

// transientTPM reads the TPM state of the guest in the XML of a hook call, if it is unregistered and has migrated here
// without its definition. For any other guest, it returns nil and the zero Item.
func (s *States) transientTPM(xml []byte) (*domain.Domain, gueststate.Item, error) {
	var none gueststate.Item
	_, migrated, err := domain.GrantOf(xml)
	if err != nil {
		return nil, none, err
	}
	if !migrated {
		return nil, none, nil
	}

	dom, err := domain.Parse(xml)
	if err != nil {
		return nil, none, err
	}
	path := s.tpmPath(dom)
	if path == "" {
		return nil, none, nil
	}

	defined, err := s.registry.FindDefinition(dom.UUID, dom.Name)
	if err != nil {
		return nil, none, err
	}
	if defined != nil {
		return nil, none, nil
	}

	state, err := gueststate.Capture(path)
	return dom, state, err
}

// PurgeKeptTPM removes the copies of a deleted guest.
func (s *States) PurgeKeptTPM(uuid string) error {
	for _, label := range []string{labelTransient, labelArriving} {
		if err := gueststate.Replace(s.keptTPMPath(uuid, label), gueststate.Item{}, labelOlder); err != nil {
			return err
		}
	}
	return nil
}

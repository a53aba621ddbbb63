package trust

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/pki"
)

// callExchange makes two hosts trust each other, and tells whether their QEMUs will.
var callExchange = api.PeerCall[certificates, answer]{Path: "/v1/peer/migration/certificates", MaxBody: api.MaxSmallRequest}

// certificates is what a host shows of itself. All of it is public.
type certificates struct {
	Now time.Time `json:"now"`
	// Authority is that of virtlvm on the host, even while an administrator's certificates are in use.
	Authority []byte    `json:"authority,omitempty"`
	Server    pki.Chain `json:"server,omitempty"`
	Client    pki.Chain `json:"client,omitempty"`
	// Problem says why the host can take part in no encrypted migration, and what to do.
	Problem string `json:"problem,omitempty"`
}

func (o certificates) showsSame(other certificates) bool {
	o.Now = other.Now
	return reflect.DeepEqual(o, other)
}

type answer struct {
	Offer certificates `json:"offer"`
	// Rejection says why the host's QEMU would reject the caller's certificates.
	Rejection string `json:"rejection,omitempty"`
}

// contact is the result of the last exchange with a host.
type contact struct {
	at    time.Duration // uptime
	shown certificates  // by this host
	// At most one of the following is set.
	unable   bool   // one of the two hosts has a problem of its own
	mismatch string // one rejects the certificates of the other
}

func (c contact) succeeded() bool { return !c.unable && c.mismatch == "" }

// PeerRoute answers the exchanges that other hosts begin.
func (k *Keeper) PeerRoute() api.PeerRoute { return callExchange.Handle(k.answer) }

func (k *Keeper) answer(_ context.Context, caller string, theirs certificates) (answer, error) {
	if err := k.checkOffer(caller, theirs); err != nil {
		return answer{}, err
	}
	mine, rejection := k.meet(caller, theirs)
	if rejection != "" {
		k.record(caller, contact{mismatch: rejection})
	}
	return answer{Offer: mine, Rejection: rejection}, nil
}

func (k *Keeper) checkOffer(host string, theirs certificates) error {
	if k.Removed(host) {
		return api.Errorf(api.KindForbidden, "%s was removed from the cluster; to join again, run 'virtlvm setup' there", host)
	}
	if theirs.Authority == nil {
		return nil
	}
	if err := pki.CheckAuthority(theirs.Authority); err != nil {
		return api.Errorf(api.KindBadRequest, "the certificate authority of %s is invalid: %v", host, err)
	}
	return nil
}

// meet takes in the offer of a host, if there is one. It returns that of this host, and why its QEMU would reject the other.
// Both follow from QEMU's files, so a failure to update these stops no migration that they still allow.
func (k *Keeper) meet(host string, theirs certificates) (mine certificates, rejection string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	stale := k.refresh(host, theirs)
	mine = certificates{Now: k.Now(), Authority: k.state.Authority.Certificate}

	installed, problem := k.inspect(stale)
	if problem != nil {
		mine.Problem = fmt.Sprintf("on %s, %s; %s", k.Host, problem.Detail, problem.Remedy)
		return mine, ""
	}
	mine.Server = installed.Server
	mine.Client = installed.Client
	if host == "" || theirs.Problem != "" {
		return mine, ""
	}

	if err := installed.Accepts(theirs.Server, theirs.Client, mine.Now); err != nil {
		rejection = fmt.Sprintf("%s rejects the certificates of %s, by those in %s: %v", k.Host, host, installed.Dir, errors.Join(err, stale))
	}
	return mine, api.OneLine(rejection)
}

// Prepare makes this host and another trust each other. It returns the name in the other's certificate, or an error unless they
// can encrypt a migration.
func (k *Keeper) Prepare(ctx context.Context, host string) (name string, err error) {
	result, theirs, err := k.exchange(ctx, host)
	if err != nil {
		return "", err
	}
	switch {
	case result.shown.Problem != "":
		return "", api.NewError(api.KindUnsupported, result.shown.Problem)
	case theirs.Problem != "":
		return "", api.NewError(api.KindUnsupported, theirs.Problem)
	case result.mismatch != "":
		return "", api.NewError(api.KindUnsupported, result.mismatch+"; "+mismatchRemedy)
	}

	name, err = theirs.Server.Name(host)
	if err != nil {
		return "", api.Errorf(api.KindUnsupported, "the certificate of %s is unusable: %v; %s", host, err, ownRemedy)
	}
	return name, nil
}

// exchange calls a host, and records the result.
func (k *Keeper) exchange(ctx context.Context, host string) (contact, certificates, error) {
	mine, _ := k.meet("", certificates{})
	result, theirs, err := k.present(ctx, host, mine)
	if err == nil && !result.shown.showsSame(mine) { // renewed for the other's clock
		result, theirs, err = k.present(ctx, host, result.shown)
	}

	if err != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.contacts, host)
		return contact{}, certificates{}, err
	}
	result.at = k.Uptime()
	k.record(host, result)
	return result, theirs, nil
}

// present sends an offer to a host, and takes in its answer.
func (k *Keeper) present(ctx context.Context, host string, mine certificates) (contact, certificates, error) {
	reply, err := callExchange.Do(ctx, k.Peers, host, mine)
	if err != nil {
		return contact{}, certificates{}, err
	}
	if err := k.checkOffer(host, reply.Offer); err != nil {
		return contact{}, certificates{}, err
	}

	var result contact
	result.shown, result.mismatch = k.meet(host, reply.Offer)
	if result.mismatch == "" {
		result.mismatch = reply.Rejection
	}
	result.unable = result.shown.Problem != "" || reply.Offer.Problem != ""
	return result, reply.Offer, nil
}

func (k *Keeper) record(host string, result contact) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.contacts[host] = result
}

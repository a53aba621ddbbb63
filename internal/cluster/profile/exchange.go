package profile

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/peer/hosts"
)

const (
	// Pause is the time between two passes. Most of them only look at the times of some directories.
	Pause = 5 * time.Second
	// retryPause is the time after which a pass looks for hosts that lack the profile, although it has not changed.
	retryPause = time.Minute
	// sendTimeout keeps a host that does not answer from delaying the next profile to the others.
	sendTimeout = 10 * time.Second
)

// ErrUnpublished means that a host has release 0.6.0, which has no profile.
var ErrUnpublished = errors.New("its release publishes no profile")

var (
	callExchange = api.PeerCall[message, message]{Path: "/v1/peer/profile", Feature: api.FeatureHostFailures}.
			Or(func(context.Context, string) (message, error) { return message{}, ErrUnpublished })
	// callReport is what release 0.6.0 has instead. It replaces the list of all guests that the caller defines.
	callReport = api.PeerCall[[]volume.ReportedGuest, api.None]{Path: "/v1/peer/definitions/report"}
)

// message is both the request and the answer of an exchange.
type message struct {
	edition
	// Profile is that of the sender. It is absent if the receiver has it, or if it is too large.
	Profile json.RawMessage `json:"profile,omitempty"`
	// Keeps is the digest of the receiver's profile that the sender has stored.
	Keeps string `json:"keeps,omitempty"`
	// Renew asks the receiver to determine its watchdog timeout again before it answers.
	Renew bool `json:"renew,omitempty"`
}

// edition identifies one state of a host's profile.
type edition struct {
	// Daemon identifies a process, within which Serial orders the editions. Two exchanges of the same hosts can overtake each other.
	Daemon string `json:"daemon"`
	Serial uint64 `json:"serial"`
	Digest string `json:"digest"` // empty if the profile is too large
}

// own is this host's profile as it is sent.
type own struct {
	edition
	profile Profile
	data    []byte
	// report is for release 0.6.0, and nil if the definitions have never been readable.
	report       []volume.ReportedGuest
	reportDigest string
}

// Exchange publishes this host's profile, and stores those of the others. It is safe for concurrent use, except for Pass.
//
// A host calls another when its own profile has changed, and once after the start of its daemon or the return of that host. One call
// brings both hosts up to date, so nothing is sent or written while nothing changes.
type Exchange struct {
	Host      string
	Local     Local
	Store     Store
	Peers     api.Caller
	Uptime    func() time.Duration
	LiveHosts func(ctx context.Context, vgs ...string) ([]string, error)
	// Renew brings the result of Local.Watchdog up to date.
	Renew func(context.Context) error
	// Received is called for each profile of another host that is read at the start or arrives. It must not block.
	Received func(host string, p Profile)

	building sync.Mutex
	reading  reading
	own      own

	mu    sync.Mutex
	peers map[string]peer

	published own           // at the last pass that has looked for hosts
	retryAt   time.Duration // uptime
}

// peer is what is known of the exchanges with another host.
type peer struct {
	received edition
	// keeps is the digest of this host's profile that it has, or that of the report. It is valid with isInformed.
	keeps      string
	isInformed bool
}

// Load passes the stored profiles to Received.
func (e *Exchange) Load() error {
	names, err := e.Store.hosts()
	for _, host := range names {
		if p, found := e.Store.Profile(host); found {
			e.Received(host, p)
		}
	}
	return err
}

// current returns this host's profile.
func (e *Exchange) current(ctx context.Context) own {
	e.building.Lock()
	defer e.building.Unlock()
	reading, isNew := e.Local.read(ctx, e.reading, e.Uptime())
	e.reading = reading
	if isNew {
		e.own.report = reading.defined
		_, e.own.reportDigest = encode(reading.defined)
	}

	profile := e.Local.profile(reading)
	if reflect.DeepEqual(profile, e.own.profile) {
		return e.own
	}
	if e.own.Daemon == "" {
		e.own.Daemon = rand.Text()
	}
	e.own.Serial++
	e.own.profile = profile
	e.own.data, e.own.Digest = encode(profile)
	if _, err := decode(e.own.data); err != nil {
		tolerate.Log(ctx, "publish the profile of this host", err)
		e.own.data = nil
		e.own.Digest = ""
	}
	return e.own
}

// Pass publishes a changed profile, and otherwise calls once a minute the hosts that have missed a change.
func (e *Exchange) Pass(ctx context.Context) {
	mine := e.current(ctx)
	isUnchanged := mine.edition == e.published.edition && mine.reportDigest == e.published.reportDigest
	if isUnchanged && e.Uptime() < e.retryAt {
		return
	}
	e.published = mine
	e.retryAt = e.Uptime() + retryPause

	live, err := e.LiveHosts(task.TickView(ctx))
	tolerate.Log(ctx, "list the hosts that need this host's profile", err) // it has the hosts of the readable lockspaces
	group := hosts.Group{Names: e.uninformed(live, mine), Timeout: sendTimeout}
	missing := hosts.Tell(ctx, group, func(ctx context.Context, host string) error { return e.publish(ctx, host, mine) })
	missing.Log(ctx, "publish the profile to another host") // a later pass tries again
}

// uninformed returns the live hosts that lack the profile. Any other host counts as one of them when it returns.
func (e *Exchange) uninformed(live []string, mine own) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.peers, func(host string, _ peer) bool { return !slices.Contains(live, host) })
	return slices.DeleteFunc(slices.Clone(live), func(host string) bool {
		p := e.peers[host]
		isCurrent := p.keeps == mine.Digest || p.keeps == mine.reportDigest
		return host == e.Host || (p.isInformed && isCurrent)
	})
}

func (e *Exchange) publish(ctx context.Context, host string, mine own) error {
	err := e.exchange(ctx, host, mine, false)
	if !errors.Is(err, ErrUnpublished) || mine.report == nil {
		return err
	}
	if err := callReport.Send(ctx, e.Peers, host, mine.report); err != nil {
		return err
	}
	e.update(host, func(p *peer) { *p = peer{keeps: mine.reportDigest, isInformed: true} })
	return nil
}

// Fetch makes an exchange with a host now, for its present watchdog timeout. The error can be ErrUnpublished.
func (e *Exchange) Fetch(ctx context.Context, host string) error {
	return e.exchange(ctx, host, e.current(ctx), true)
}

func (e *Exchange) exchange(ctx context.Context, host string, mine own, renew bool) error {
	request := message{edition: mine.edition, Profile: mine.data, Keeps: e.Store.digest(host), Renew: renew}
	answer, err := callExchange.Do(ctx, e.Peers, host, request)
	if err != nil {
		return err
	}
	if err := e.receive(ctx, host, answer); err != nil {
		return err
	}
	e.update(host, func(p *peer) {
		p.keeps = answer.Keeps
		p.isInformed = true
	})
	return nil
}

func (e *Exchange) update(host string, change func(*peer)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.peers == nil {
		e.peers = map[string]peer{}
	}
	p := e.peers[host]
	change(&p)
	e.peers[host] = p
}

// receive stores the profile in a message. An unusable profile also replaces the previous one, which is outdated.
func (e *Exchange) receive(ctx context.Context, host string, m message) (failed error) {
	e.update(host, func(p *peer) {
		isSameDaemon := m.Daemon == p.received.Daemon
		if isSameDaemon && m.Serial < p.received.Serial {
			return
		}
		p.received = m.edition
		p.isInformed = p.isInformed && isSameDaemon // the host may have been upgraded or reinstalled
		if isOmitted := m.Profile == nil && m.Digest != ""; isOmitted {
			return
		}

		profile, err := decode(m.Profile)
		if err != nil {
			tolerate.Log(ctx, "read the profile of "+host, err)
			failed = e.Store.dropProfile(host)
			return
		}
		e.Received(host, profile)
		failed = e.Store.keep(host, profile, m.Profile)
	})
	return failed
}

func (e *Exchange) answer(ctx context.Context, host string, request message) (message, error) {
	// A full disk on this host must not keep its watchdog timeout from the caller, which sees from Keeps that it has to call again.
	tolerate.Log(ctx, "store the profile of "+host, e.receive(ctx, host, request))
	if request.Renew {
		if err := e.Renew(ctx); err != nil {
			return message{}, fmt.Errorf("cannot determine the watchdog timeout: %w", err)
		}
	}

	mine := e.current(ctx)
	answer := message{edition: mine.edition, Keeps: e.Store.digest(host)}
	if request.Keeps != mine.Digest {
		answer.Profile = mine.data
	}
	return answer, nil
}

// takeReport answers callReport. The caller may just have returned to release 0.6.0, and then needs a report too.
func (e *Exchange) takeReport(_ context.Context, host string, guests []volume.ReportedGuest) (_ api.None, err error) {
	e.update(host, func(p *peer) {
		if p.received != (edition{}) {
			*p = peer{}
		}
		e.Received(host, Profile{})
		err = e.Store.keepReport(host, guests)
	})
	return api.None{}, err
}

// PeerRoutes answer the other hosts.
func (e *Exchange) PeerRoutes() []api.PeerRoute {
	return []api.PeerRoute{callExchange.Handle(e.answer), callReport.Handle(e.takeReport)}
}

package alarms

import (
	"context"
	"errors"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/peer/hosts"
)

var callAlarms = api.PeerCall[request, response]{Path: api.RoutePeerAlarms}

const (
	peerTimeout = 14 * time.Second
	testTimeout = 40 * time.Second
)

var errOlder = errors.New("its virtlvm is too old; upgrade it")

// request is the body of callAlarms.
type request struct {
	Version  int         `json:"version"`
	Digest   string      `json:"digest,omitempty"`   // of the caller's document; absent if it wants none
	Document *document   `json:"document,omitempty"` // to be merged
	Standing *standing   `json:"standing,omitempty"`
	Report   bool        `json:"report,omitempty"`
	Fresh    bool        `json:"fresh,omitempty"` // the report must not come from an earlier observation
	Test     string      `json:"test,omitempty"`  // the target to which to send a test message
	Drain    *drainState `json:"drain,omitempty"` // of the caller
}

// response answers a request.
type response struct {
	Version  int       `json:"version"`
	Digest   string    `json:"digest,omitempty"`
	Document *document `json:"document,omitempty"` // if the digests differ
	Standing *standing `json:"standing,omitempty"` // absent if the host cannot send
	Report   report    `json:"report"`
	Problem  string    `json:"problem,omitempty"` // why the document was not stored, or the test failed
}

// report lists the alarms of one host.
type report struct {
	Alarms  []api.Alarm `json:"alarms,omitempty"`
	Settled bool        `json:"settled,omitempty"` // an alarm that is missing has ended
	drainState
}

func (s *Service) report(o Observation) report {
	r := report{slices.Clone(o.Alarms), s.reporter.settled(o), o.drainState}
	problems := []*alarm.Problem{alarm.Settings.If(s.store.problem(), alarm.About{})}
	for queue := range s.courier.failures() { // the cause can contain addresses, and everybody can read alarms
		if name, recipient := splitQueue(queue); recipient != "" {
			problems = append(problems, alarm.RecipientRefused.Raise(alarm.About{Name: name}))
		} else {
			problems = append(problems, alarm.Undelivered.Raise(alarm.About{Name: name}))
		}
	}
	r.Alarms = append(r.Alarms, alarm.Render(s.Host, problems...)...)
	s.enter(r)
	return r
}

// standing returns nil if this host cannot read the targets.
func (s *Service) standing() *standing {
	if _, err := s.store.read(); err != nil {
		return nil
	}
	return &standing{s.election.watching(), s.courier.failures()}
}

func (s *Service) answer(ctx context.Context, caller string, q request) (response, error) {
	a := response{Version: formatVersion}
	if q.Report {
		a.Report = s.report(s.reporter.get(ctx, q.Fresh))
	}
	if q.Version != formatVersion {
		a.Problem = errOlder.Error()
		return a, nil
	}
	s.election.called(caller, q.Standing)
	if q.Drain != nil {
		s.Remember(caller)
		s.store.apply(func(st *state) { st.Hosts[caller] = knownHost{drainState: *q.Drain} })
	}
	var err error
	if q.Document != nil {
		s.store.apply(func(st *state) { st.merge(*q.Document) })
		err = s.store.problem()
	}
	if q.Test != "" {
		err = s.test(ctx, q.Test)
	}
	if err != nil {
		a.Problem = err.Error()
	}
	if st, err := s.store.read(); err == nil {
		if a.Standing, a.Digest = s.standing(), st.digest(); q.Digest != "" && q.Digest != a.Digest {
			a.Document = &st.document
		}
	}
	return a, nil
}

func (s *Service) call(ctx context.Context, host string, q request) (a response, err error) {
	q.Version = formatVersion
	a, err = callAlarms.Do(ctx, s.Peers, host, q)
	if a.Version != formatVersion {
		a.Digest, a.Document, a.Standing = "", nil, nil
	}
	return a, err
}

// ask returns the report of a host, and brings both documents up to date.
func (s *Service) ask(ctx context.Context, host string, q request) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	a, err := s.call(ctx, host, q)
	if a.Document != nil {
		s.store.apply(func(st *state) { st.merge(*a.Document) })
		if st, err := s.store.read(); err == nil && st.digest() != a.Digest {
			_, failure := s.call(ctx, host, request{Document: &st.document})
			tolerate.Log(ctx, "send the notification settings to a host", failure) // the next survey tries again
		}
	}
	return a, err
}

// push sends the document to hosts. One that misses it catches up at the next survey.
func (s *Service) push(ctx context.Context, names []string) hosts.Missing {
	return hosts.Tell(ctx, atOnce(names).Within(peerTimeout), func(ctx context.Context, host string) error { return s.tell(ctx, host, "") })
}

// tell sends the document to a host, which also tries the target with the name test, if that is set.
func (s *Service) tell(ctx context.Context, host, test string) error {
	st, _ := s.store.read() //nolint:errcheck // an empty document changes nothing
	a, err := s.call(ctx, host, request{Document: &st.document, Test: test})
	if a.Problem != "" {
		return errors.New(a.Problem)
	}
	return err
}

// atOnce returns a group without a limit on concurrency, so that one timeout covers any number of hosts.
func atOnce(names []string) hosts.Group { return hosts.Group{Names: names, Parallel: len(names)} }

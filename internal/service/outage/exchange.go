package outage

import (
	"context"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/peer"
	"virtlvm/internal/peer/hosts"
	"virtlvm/internal/service/signs"
)

const (
	// urgentPause limits the calls of a host that logs errors without end.
	urgentPause = 5 * time.Second
	// maxFigures bounds the samples that are kept of a host.
	maxFigures = 200
	// maxMessage has room for some ten thousand unregistered guests, in bytes.
	maxMessage = 2 << 20
)

// message is both the request and the answer.
type message struct {
	Now  time.Time `json:"now"`
	Boot string    `json:"boot"`
	// Uptime is that of the host, and Age that of its daemon.
	Uptime  time.Duration     `json:"uptime"`
	Age     time.Duration     `json:"age"`
	Figures *api.HostFigures  `json:"figures,omitempty"`
	Lines   []api.HostLine    `json:"lines,omitempty"`
	Guests  []api.OutageGuest `json:"guests,omitempty"` // the running ones that are not registered

	// Missing, in a request, are the hosts that do not answer the caller.
	Missing []string `json:"missing,omitempty"`
	// Reached, in an answer, has the time since the last answer of those among them that the callee reaches.
	Reached map[string]time.Duration `json:"reached,omitempty"`
}

var callSigns = api.PeerCall[message, message]{Path: api.RoutePeerSigns, Feature: api.FeatureHostFailures, MaxBody: maxMessage}

// PeerRoute answers the other hosts.
func (w *Watch) PeerRoute() api.PeerRoute { return callSigns.Handle(w.answer) }

func (w *Watch) answer(_ context.Context, caller string, q message) (message, error) {
	w.receive(caller, q)
	reply := w.compose()
	reply.Reached = map[string]time.Duration{}
	for _, host := range q.Missing {
		if h := w.snapshot(host); h.contact == api.ContactAnswers {
			reply.Reached[host] = w.Now().Sub(h.life.lastAnswer)
		}
	}
	return reply, nil
}

// Round exchanges the signs with the other live hosts, and brings the log up to date. It returns the least by which the clock of each
// differs from that of this host.
func (w *Watch) Round(ctx context.Context, others []string) (hosts.Answers[time.Duration], hosts.Missing) {
	offsets, missing := w.call(ctx, others)
	w.excuseIfCutOff(others)
	w.judgeAll(ctx)
	return offsets, missing
}

// RunUrgent sends the signs that cannot wait for the next round, until ctx ends. It reads no lockspace.
func (w *Watch) RunUrgent(ctx context.Context) {
	for {
		select {
		case <-w.urgent:
		case <-ctx.Done():
			return
		}
		task.Do(ctx, func() { w.call(ctx, w.hostsWith(w.hasAnsweredLately)) })
		wait.Sleep(ctx, urgentPause)
	}
}

func (w *Watch) hasAnsweredLately(h *observed) bool {
	return h.contact == api.ContactAnswers && w.Now().Sub(h.life.lastAnswer) < 2*staleness
}

func (w *Watch) call(ctx context.Context, names []string) (hosts.Answers[time.Duration], hosts.Missing) {
	if len(names) == 0 {
		return nil, nil
	}
	q := w.compose()
	q.Missing = w.hostsWith(func(h *observed) bool { return h.misses > 0 && h.anyLease(renewal.isLive) })
	group := hosts.Group{Names: names, Timeout: w.CallTimeout()}
	return hosts.Each(ctx, group, func(limited context.Context, host string) (time.Duration, error) {
		sent := w.Now()
		reply, err := callSigns.Or(w.greet).Do(limited, w.Peers, host, q)
		if err != nil {
			if ctx.Err() == nil { // otherwise this daemon is stopping
				w.update(host, func(h *observed) { h.miss(err, sent) })
			}
			return 0, err
		}
		w.receive(host, reply)
		return max(sent.Sub(reply.Now), reply.Now.Sub(w.Now())), nil
	})
}

// greet stands in for a host with 0.6.0, which has no signs.
func (w *Watch) greet(ctx context.Context, host string) (message, error) {
	hello, err := api.CallHello.Do(ctx, w.Peers, host, api.None{})
	return message{Now: hello.Now, Boot: hello.BootID}, err
}

// receive keeps the signs of a host, with their times converted to the clock of this one.
func (w *Watch) receive(host string, m message) {
	now := w.Now()
	lines := signs.Latest(m.Lines, m.Now.Add(-signs.Life))
	for i, line := range lines {
		lines[i].Time = now.Add(line.Time.Sub(m.Now))
	}

	w.update(host, func(h *observed) {
		isNews := h.life.boot != m.Boot && h.life.boot != ""
		if isNews {
			h.former = h.life
			h.life = life{}
		}
		if isNews || h.misses > 0 {
			h.judgeUntil = now.Add(attention)
		}
		h.answered()
		h.contact = api.ContactAnswers
		h.life.boot = m.Boot
		h.life.lastAnswer = now
		if m.Figures == nil {
			return
		}
		h.life.booted = now.Add(-m.Uptime)
		h.life.started = now.Add(-m.Age)
		h.life.figures = withSample(h.life.figures, *m.Figures, now)
		h.life.lines = lines
		h.life.guests = m.Guests
	})
	for other, age := range m.Reached {
		w.update(other, func(h *observed) { h.vouch(now.Add(-age)) })
	}
}

// withSample returns a new list without the samples that have become too old.
func withSample(samples []api.HostFigures, sample api.HostFigures, now time.Time) []api.HostFigures {
	sample.Time = now
	for len(samples) >= maxFigures || (len(samples) > 0 && now.Sub(samples[0].Time) > signs.Life) {
		samples = samples[1:]
	}
	return append(samples, sample) // writes only beyond the end of every snapshot
}

func (h *observed) answered() {
	h.misses = 0
	h.hasLeft = false
}

// miss notes a call that has failed.
func (h *observed) miss(err error, sent time.Time) {
	// A refusal proves that the daemon works, but not that it is that of the same boot.
	if api.Answered(err) || api.KindOf(err) == api.KindUnsupported {
		h.answered()
		return
	}
	if h.life.lastAnswer.After(sent) { // it has called meanwhile
		return
	}

	if h.misses == 0 {
		h.quietSince = sent
		h.contact = api.ContactFailed
	}
	h.misses++
	h.judgeUntil = sent.Add(attention)
	if contact := peer.ContactOf(err); contact != api.ContactFailed {
		h.contact = contact
	}
}

// vouch notes the last answer that another host has had. A host that anybody reaches is not silent.
func (h *observed) vouch(answered time.Time) {
	if h.misses > 0 && answered.After(h.quietSince) {
		h.quietSince = answered
	}
}

// excuseIfCutOff keeps a host that reaches none of several others from blaming them for its own network.
func (w *Watch) excuseIfCutOff(others []string) {
	responds := func(host string) bool {
		h := w.snapshot(host)
		return h.misses == 0 || h.contact == api.ContactNoDaemon
	}
	isFailing := func(host string) bool {
		h := w.snapshot(host)
		return h.anyLease(renewal.isLost)
	}
	others = slices.DeleteFunc(slices.Clone(others), isFailing)
	if len(others) < 2 || slices.ContainsFunc(others, responds) {
		return
	}
	for _, host := range others {
		w.update(host, func(h *observed) { h.quietSince = w.Now() })
	}
}

package placement

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/peer/hosts"
)

// callEvaluate answers a Query with one Fit per guest.
var callEvaluate = api.PeerCall[Query, []Fit]{Path: "/v1/peer/placement"}

// Query is the request of callEvaluate.
type Query struct {
	Guests []Guest `json:"guests"`
	// Batch is that of api.PeerPlan.
	Batch string `json:"batch,omitempty"`
	// Salt is the challenge for Fit.Proofs. Release 0.6.0 ignores it.
	Salt string `json:"salt,omitempty"`
}

// Candidate is what one host has answered.
type Candidate struct {
	Host string
	Fits []Fit // by guest; a host that did not answer has the reason as its problem
	// Silent is set if it has not answered.
	Silent bool
	// Load is that from which the verdicts for a forecast have their memory. It is zero in any other survey.
	Load Load

	promised map[Pool]int64 // bytes
}

// Survey holds the answers of several hosts about the same guests.
type Survey []*Candidate

// Survey asks the hosts, usually the live ones, in parallel. They may include this one.
func (l Local) Survey(ctx context.Context, peers api.Caller, names []string, guests ...Guest) Survey {
	salt := newSalt(ctx)
	answers, missing := hosts.Each(ctx, hosts.Group{Self: l.Name, Names: names}, func(ctx context.Context, host string) (Candidate, error) {
		if len(guests) > 0 && guests[0].Key != "" {
			answer, err := l.askStandby(ctx, peers, host, salt, guests)
			return Candidate{Fits: answer.Fits, Load: answer.Load}, err
		}
		fits, err := evaluateOnce(ctx, host, guests, func(asked []Guest) ([]Fit, error) {
			if host == l.Name {
				return answering(salt, l.Evaluate(ctx, asked...)), nil
			}
			return l.askHost(ctx, peers, host, Query{Guests: asked, Batch: view.BatchOf(ctx), Salt: salt})
		})
		return Candidate{Fits: fits}, err
	})
	unknown := func(why string) []Fit {
		return slices.Repeat([]Fit{{Problems: []string{"its state is unknown: " + why}}}, len(guests))
	}

	var s Survey
	for _, host := range names {
		c, answered := answers.Of(host)
		if !answered {
			c.Fits = unknown(missing.Of(host).Error())
		} else if len(c.Fits) != len(guests) {
			c.Fits = unknown("its answer is incomplete")
		}
		s = append(s, &Candidate{Host: host, Fits: c.Fits, Load: c.Load, Silent: !answered, promised: map[Pool]int64{}})
	}
	return s
}

// askHost returns the verdicts of another host. Those of release 0.6.0 lack the assigned memory, which its load supplies.
func (l Local) askHost(ctx context.Context, peers api.Caller, host string, q Query) ([]Fit, error) {
	fits, err := callEvaluate.Do(ctx, peers, host, q)
	lacksLimit := func(f Fit) bool { return f.Limit == 0 && f.Memory > 0 && !f.Huge && len(f.Problems) == 0 }
	if err != nil || l.MemoryOvercommit == nil || !slices.ContainsFunc(fits, lacksLimit) {
		return fits, err
	}
	load, err := l.LoadOf(ctx, peers, host)
	if err != nil {
		tolerate.Log(ctx, "determine the assigned memory of "+host, err) // it refuses no guest
		return fits, nil
	}
	for i, fit := range fits {
		if lacksLimit(fit) {
			fits[i] = load.Apply(fit)
		}
	}
	return fits, nil
}

// Choice is the result of a placement.
type Choice struct {
	Host  string            // empty if no host fits
	Hosts []api.HostVerdict // one for each host of the survey
}

// String lists the verdicts in one line.
func (c Choice) String() string {
	if len(c.Hosts) == 0 {
		return "no other host is alive"
	}
	var all []string
	for _, h := range c.Hosts {
		all = append(all, fmt.Sprintf("%s (%s)", h.Host, h.Reason))
	}
	return strings.Join(all, ", ")
}

// Reason is the verdict on the chosen host, or on all hosts if none fits.
func (c Choice) Reason() string {
	for _, v := range c.Hosts {
		if v.Host == c.Host {
			return v.Reason
		}
	}
	return "no destination: " + c.String()
}

// Choose selects, for the guest with the given index, the fit host with the fewest lost uplinks, then with all LUNs,
// then without a risk, then one that it does not overcommit, then the best for its groups, and then the one with the most room.
func (s Survey) Choose(guest int, rules Rules) Choice { return s.choose(guest, rules, nil) }

// choose is Choose for a guest that the followers, which are of its keep-together group, are to join.
func (s Survey) choose(guest int, rules Rules, followers []Request) (choice Choice) {
	var best []int64 // the lowest rank so far
	for _, c := range s {
		fit := c.Fits[guest]
		promised := c.promised[fit.Pool()]
		v := api.HostVerdict{Host: c.Host, Reason: fit.Against(promised)}
		verdict := rules.Judge(c.Host)
		verdict.cramped = verdict.cramped || !c.takesAll(guest, followers)
		switch {
		case verdict.Forbidden:
			v.Reason = "it is not one of the guest's allowed hosts"
		case v.Reason == "":
			v.Fit = true
			v.Reason = fit.describe(promised, verdict)
			rank := fit.rank(promised, verdict, c.Host == rules.Preferred)
			if best == nil || slices.Compare(rank, best) < 0 {
				best = rank
				choice.Host = c.Host
			}
		}
		choice.Hosts = append(choice.Hosts, v)
	}
	return choice
}

// describe explains the verdict on a host that can run the guest.
func (f Fit) describe(promised int64, rules Verdict) string {
	text := api.FormatSize(f.Free-promised) + " of memory available"
	if f.CPUProblem != "" { // see Trying
		text += ", but libvirt may refuse the start (" + f.CPUProblem + ")"
	}
	text += rules.remarks()
	for _, drawback := range []string{f.Disconnection(), f.IncompleteVG, f.Risk, f.Overcommit(promised)} {
		if drawback != "" {
			text += ", but " + drawback
		}
	}
	return text
}

// rank orders the hosts that can run the guest. The lowest is the best.
func (f Fit) rank(promised int64, rules Verdict, isPreferred bool) []int64 {
	penalty := map[bool]int64{true: 1}
	room := min(f.Free-promised-f.Arriving, f.spare(promised)+f.Memory)
	if isPreferred {
		room = math.MaxInt64
	}
	drawbacks := []int64{int64(len(f.NoUplink)), penalty[f.IncompleteVG != ""], penalty[f.Risk != ""], penalty[f.Overcommits(promised)]}
	return slices.Concat(drawbacks, rules.Rank(), []int64{-room})
}

// ChooseOrTry is Choose, but falls back to a host that fails only the comparison of a stopped guest's CPU.
func (s Survey) ChooseOrTry(guest int, rules Rules) Choice {
	if choice := s.Choose(guest, rules); choice.Host != "" {
		return choice
	}
	for _, c := range s {
		c.Fits[guest] = c.Fits[guest].Trying()
	}
	return s.Choose(guest, rules)
}

// Promise reserves a guest's memory on a host for the following choices, unless the host counts it already.
func (s Survey) Promise(guest int, host string) {
	if c := s.Host(host); c != nil && c.Fits[guest].Own == 0 {
		c.promised[c.Fits[guest].Pool()] += c.Fits[guest].Memory
	}
}

// Reset withdraws all promises.
func (s Survey) Reset() {
	for _, c := range s {
		clear(c.promised)
	}
}

// Host returns the answer of a host, or nil.
func (s Survey) Host(name string) *Candidate {
	if i := slices.IndexFunc(s, func(c *Candidate) bool { return c.Host == name }); i >= 0 {
		return s[i]
	}
	return nil
}

// PeerRoutes returns the routes through which other hosts have this one evaluated.
func (l Local) PeerRoutes() []api.PeerRoute {
	evaluate := func(ctx context.Context, peer string, q Query) ([]Fit, error) {
		if err := l.Scanned(ctx); err != nil {
			return nil, err
		}
		return answering(q.Salt, l.Evaluate(l.Batches.JoinBatch(ctx, peer, q.Batch), q.Guests...)), nil
	}
	standby := func(ctx context.Context, peer string, q standbyQuery) (standbyAnswer, error) {
		if err := l.Scanned(ctx); err != nil {
			return standbyAnswer{}, err
		}
		return l.answerStandby(ctx, peer, q)
	}
	return []api.PeerRoute{
		callEvaluate.Handle(evaluate), callStandby.Handle(standby), callHardware.Handle(l.Hardware), callClaim.Handle(l.answerClaim),
	}
}

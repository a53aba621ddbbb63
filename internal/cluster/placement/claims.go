package placement

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/peer/hosts"
)

const (
	// claimTimeout keeps a host that has stopped answering from delaying a command for long.
	claimTimeout = 5 * time.Second
	// maxClaimLife bounds the effect of a command whose host has failed.
	maxClaimLife = 10 * time.Minute
	// settleRounds bounds the choices of one start, and settleJitter the pause that separates two which have collided.
	settleRounds = 8
	settleJitter = 300 * time.Millisecond
)

// callClaim answers with the Load of the host without the owner's claim. Release 0.6.0 keeps no claims.
var callClaim = api.PeerCall[Claim, Load]{Path: "/v1/peer/placement/claim", Feature: api.FeatureHostFailures}

// Claim tells a host which guests a command is about to bring there, in place of the owner's previous claim. It is only advice: it
// changes the order of the hosts for other guests, and never refuses one. It is kept in memory, until it expires or its guests run.
type Claim struct {
	Owner string `json:"owner"`
	// Guests is empty to withdraw the claim. The host's own definitions supply what they lack.
	Guests []Resident    `json:"guests,omitempty"`
	Life   time.Duration `json:"life,omitempty"`
}

// claims are those on this host.
type claims struct {
	mu      sync.Mutex
	byOwner map[string]heldClaim
}

type heldClaim struct {
	guests  []Resident
	expires time.Time
}

// arriving returns the claimed guests that do not run yet.
func (c *Cache) arriving(residents []Resident, now func() time.Time) []Resident {
	if c == nil || now == nil {
		return nil
	}
	c.claims.mu.Lock()
	defer c.claims.mu.Unlock()
	return c.claims.arriving(residents, now())
}

// arriving also forgets the other claimed guests. The caller holds mu.
func (c *claims) arriving(residents []Resident, now time.Time) []Resident {
	if len(c.byOwner) == 0 {
		return nil
	}
	runs := map[string]bool{}
	for _, g := range residents {
		runs[g.UUID] = true
	}
	byUUID := map[string]Resident{}
	for owner, claim := range c.byOwner {
		claim.guests = slices.DeleteFunc(claim.guests, func(g Resident) bool { return runs[g.UUID] })
		left := claim.expires.Sub(now)
		if len(claim.guests) == 0 || left <= 0 || left > maxClaimLife { // the clock can be set back
			delete(c.byOwner, owner)
			continue
		}
		c.byOwner[owner] = claim
		for _, g := range claim.guests {
			byUUID[g.UUID] = g
		}
	}
	return slices.SortedFunc(maps.Values(byUUID), func(a, b Resident) int { return cmp.Compare(a.UUID, b.UUID) })
}

// answerClaim answers callClaim. Of two claims, the later one always sees the earlier.
func (l Local) answerClaim(_ context.Context, _ string, claim Claim) (Load, error) {
	guests := slices.Clone(claim.Guests)
	for i, g := range guests {
		if _, defined, err := l.definition(Guest{Name: g.Name}); err == nil && defined.dom.UUID == g.UUID {
			guests[i].Memory = cmp.Or(g.Memory, defined.size.Memory)
			guests[i].Huge = defined.size.Huge
			guests[i].PageSize = defined.size.PageSize
		}
	}
	load, err := l.residents()

	held := &l.Parsed.claims
	held.mu.Lock()
	defer held.mu.Unlock()
	delete(held.byOwner, claim.Owner)
	if err != nil {
		return Load{}, err
	}
	load.Arriving = held.arriving(load.Guests, l.Now())
	if len(guests) == 0 {
		return load, nil
	}
	if held.byOwner == nil {
		held.byOwner = map[string]heldClaim{}
	}
	held.byOwner[claim.Owner] = heldClaim{guests: guests, expires: l.Now().Add(min(claim.Life, maxClaimLife))}
	return load, nil
}

// Claim sends a claim to each of some hosts, and returns the loads of those that have answered. claimOn may return a claim without
// guests, to withdraw one or only to read the load.
func (l Local) Claim(ctx context.Context, peers api.Caller, names []string, claimOn func(host string) Claim) map[string]Load {
	group := hosts.Group{Self: l.Name, Names: names, Timeout: claimTimeout}
	answers, missing := hosts.Each(ctx, group, func(ctx context.Context, host string) (Load, error) {
		if host == l.Name {
			return l.answerClaim(ctx, host, claimOn(host))
		}
		onlyLoad := func(ctx context.Context, host string) (Load, error) { return l.LoadOf(ctx, peers, host) }
		return callClaim.Or(onlyLoad).Do(ctx, peers, host, claimOn(host))
	})
	missing.Log(ctx, "tell a host about the guests that it is to run")

	loads := map[string]Load{}
	for _, answer := range answers {
		if isKept := answer.Value.Memory != (Memory{}); isKept {
			loads[answer.Host] = answer.Value
		}
	}
	return loads
}

// ClaimOn is Claim for one host. The load is zero if it is unknown.
func (l Local) ClaimOn(ctx context.Context, peers api.Caller, host string, claim Claim) Load {
	return l.Claim(ctx, peers, []string{host}, func(string) Claim { return claim })[host]
}

// ConfirmChoice chooses the host of one guest, and claims it. If the claim shows that another command has chosen meanwhile, so that the
// host is no longer among the best for the rules and the memory, it chooses again. choose decides from the survey.
func (l Local) ConfirmChoice(ctx context.Context, peers api.Caller, s Survey, rules Rules, claim Claim, choose func(Rules) Choice) Choice {
	withdrawal := Claim{Owner: claim.Owner}
	loads := map[string]Load{}
	// The claim of a member of its keep-together group matters on any host, and all others only on the chosen one.
	readOthers := func(except string) {
		if rules.Together != "" {
			maps.Copy(loads, l.Claim(ctx, peers, s.answering(except), func(string) Claim { return withdrawal }))
		}
	}

	for round := 1; ; round++ {
		choice := choose(s.update(rules, loads))
		if choice.Host == "" {
			return choice
		}
		maps.Copy(loads, l.Claim(ctx, peers, []string{choice.Host}, func(string) Claim { return claim }))
		readOthers(choice.Host)

		staying := s.update(rules, loads)
		staying.Preferred = choice.Host
		if better := choose(staying).Host; better == choice.Host || better == "" || round == settleRounds {
			return choice
		}

		l.ClaimOn(ctx, peers, choice.Host, withdrawal)
		if rules.Together != "" { // two members can each have seen the other's claim
			jitter := sha256.Sum256(fmt.Append(nil, rules.UUID, round))
			if !wait.Sleep(ctx, settleJitter*time.Duration(jitter[0])/256) {
				tolerate.Log(ctx, "settle the host of a guest", ctx.Err())
				return choice
			}
			readOthers("")
		}
	}
}

// answering returns the hosts that have answered, except for one.
func (s Survey) answering(except string) (names []string) {
	for _, c := range s {
		if !c.Silent && c.Host != except {
			names = append(names, c.Host)
		}
	}
	return names
}

// update applies later loads to the survey, and returns the rules with the guests that those show.
func (s Survey) update(rules Rules, loads map[string]Load) Rules {
	for _, c := range s {
		load, isKnown := loads[c.Host]
		if !isKnown {
			continue
		}
		for i, fit := range c.Fits {
			c.Fits[i] = load.Apply(fit)
		}
	}
	rules.Layout = rules.Layout.after(loads)
	return rules
}

// Expected returns a layout with the guests that commands in progress are bringing to the hosts of a survey.
func (l Local) Expected(ctx context.Context, peers api.Caller, s Survey, layout Layout) Layout {
	return layout.after(l.Claim(ctx, peers, s.answering(""), func(string) Claim { return Claim{} }))
}

// after returns a copy with the guests that some loads show. One that is migrating counts on its destination.
func (l Layout) after(loads map[string]Load) Layout {
	later := l.Clone()
	for _, host := range slices.Sorted(maps.Keys(loads)) {
		for _, g := range slices.Concat(loads[host].Guests, loads[host].Arriving) {
			if l.Host(g.UUID) != host {
				later.Put(g.UUID, host)
			}
		}
	}
	return later
}

package placement

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/dirstamp"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/record/registration"
)

const (
	// verdictMaxAge is how long a verdict for a forecast may be repeated. It is just below the pause of the alarms.
	verdictMaxAge = 55 * time.Second
	// standbyMaxAge is how long a host keeps a guest that nobody asks about.
	standbyMaxAge = 5 * time.Minute
)

// callStandby is callEvaluate for a forecast, which asks each host about the same guests again and again.
var callStandby = api.PeerCall[standbyQuery, standbyAnswer]{Path: "/v1/peer/placement/standby", Feature: api.FeatureHostFailures}.
	Or(func(context.Context, string) (standbyAnswer, error) { return standbyAnswer{isOutdated: true}, nil })

type standbyQuery struct {
	Keys []string `json:"keys"`
	// Guests are those that the host has reported as missing.
	Guests []Guest `json:"guests,omitempty"`
	Salt   string  `json:"salt"`
	// MayRepeat allows recent verdicts. The memory is always current.
	MayRepeat bool `json:"may_repeat,omitempty"`
}

// standbyAnswer has either a Fit for each key, or the keys that the host does not know.
type standbyAnswer struct {
	Fits    []Fit    `json:"fits,omitempty"`
	Load    Load     `json:"load,omitzero"`
	Missing []string `json:"missing,omitempty"`

	isOutdated bool
}

// ForForecast is Registered for the question whether a host would restart the guest. A Survey must have only such guests, or none.
func ForForecast(e registration.Entry) Guest {
	g := Registered(e)
	g.Restart = true
	g.Key = fmt.Sprint(e.Name, " ", e.Guest.Definition.Digest)
	if len(e.Guest.Devices) > 0 || strings.Contains(e.Guest.Definition.XML, "hostdev") {
		g.Key += fmt.Sprint(" ", g.Devices)
	}
	return g
}

type repeatKey struct{}

// MayRepeat returns a context in which a host can answer the survey of a forecast with its verdicts of the last minute, unless they
// were negative or its networks, secrets or filters have changed. It is for listings and periodic passes.
func MayRepeat(ctx context.Context) context.Context { return context.WithValue(ctx, repeatKey{}, true) }

// askStandby sends only the definitions that a host lacks.
func (l Local) askStandby(ctx context.Context, peers api.Caller, host, salt string, guests []Guest) (standbyAnswer, error) {
	q := standbyQuery{Salt: salt, MayRepeat: ctx.Value(repeatKey{}) != nil}
	for _, g := range guests {
		q.Keys = append(q.Keys, g.Key)
	}
	if host == l.Name {
		q.Guests = guests
		return l.answerStandby(ctx, host, q)
	}

	answer, err := callStandby.Do(ctx, peers, host, q)
	if answer.isOutdated {
		return standbyAnswer{}, api.NewError(api.KindUnsupported, "it has release 0.6.0, which makes no forecast")
	}
	if err != nil || len(answer.Missing) == 0 {
		return answer, err
	}
	slices.Sort(answer.Missing)
	for _, g := range guests {
		if _, isMissing := slices.BinarySearch(answer.Missing, g.Key); isMissing {
			q.Guests = append(q.Guests, g)
		}
	}
	return callStandby.Do(ctx, peers, host, q)
}

// standby has the guests that this host may have to restart, by Guest.Key.
type standby struct {
	mu     sync.Mutex
	guests map[string]standbyGuest
}

type standbyGuest struct {
	guest   Guest
	askedAt time.Time

	fit         Fit
	evaluatedAt time.Time
	under       conditions
}

// conditions are the facts about a host that are cheap to read, and whose change outdates a verdict.
type conditions struct {
	files       dirstamp.Paths
	interfaces  string
	isGoingDown bool
	unusable    int // LUNs
}

func (l Local) conditions() conditions {
	root := l.Host.Resolver.Root
	c := conditions{
		files: dirstamp.OfPaths("", string(l.Mark), root+"/etc/libvirt/secrets", root+"/etc/libvirt/nwfilter",
			root+"/run/libvirt/network", root+"/run/libvirt/storage"),
		isGoingDown: l.GoingDown != nil && l.GoingDown(),
		unusable:    len(l.LUNs.Unusable()),
	}
	links, _ := os.ReadDir(root + "/sys/class/net") //nolint:errcheck // the verdicts expire anyway
	for _, link := range links {
		if isOfGuest := strings.HasPrefix(link.Name(), "vnet") || strings.HasPrefix(link.Name(), "macvtap"); !isOfGuest {
			c.interfaces += link.Name() + " "
		}
	}
	return c
}

// isRepeatable excludes a guest with host devices, which can be unplugged without a change of the conditions.
func (g standbyGuest) isRepeatable(now time.Time, present conditions) bool {
	isRecent := now.Sub(g.evaluatedAt).Abs() < verdictMaxAge
	isUnchanged := present.files.Matches(g.under.files) && present == g.under
	hasDevices := g.guest.Devices != nil && len(g.guest.Devices.IDs) > 0
	return isRecent && isUnchanged && !hasDevices && len(g.fit.Problems)+len(g.fit.StateProblems) == 0
}

// recall adds the guests of a query, and returns those of its keys.
func (s *standby) recall(q standbyQuery, now time.Time) (found []standbyGuest, missing []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guests == nil {
		s.guests = map[string]standbyGuest{}
	}
	for _, g := range q.Guests {
		if _, isKnown := s.guests[g.Key]; !isKnown {
			s.guests[g.Key] = standbyGuest{guest: g}
		}
	}
	for _, key := range q.Keys {
		g, isKnown := s.guests[key]
		if !isKnown {
			missing = append(missing, key)
			continue
		}
		g.askedAt = now
		s.guests[key] = g
		found = append(found, g)
	}
	maps.DeleteFunc(s.guests, func(_ string, g standbyGuest) bool { return now.Sub(g.askedAt).Abs() > standbyMaxAge })
	return found, missing
}

func (s *standby) keep(g standbyGuest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.guests[g.guest.Key] = g
}

// answerStandby answers callStandby.
func (l Local) answerStandby(ctx context.Context, _ string, q standbyQuery) (standbyAnswer, error) {
	now := l.Now()
	guests, missing := l.Parsed.standby.recall(q, now)
	if len(missing) > 0 {
		return standbyAnswer{Missing: missing}, nil
	}

	present := l.conditions()
	var due []Guest
	var positions []int
	for i, g := range guests {
		if !q.MayRepeat || !g.isRepeatable(now, present) {
			due = append(due, g.guest)
			positions = append(positions, i)
		}
	}
	if len(due) > 0 {
		for n, fit := range l.Evaluate(ctx, due...) {
			g := &guests[positions[n]]
			g.fit = fit
			g.evaluatedAt = now
			g.under = present
			l.Parsed.standby.keep(*g)
		}
	}

	load, err := l.Load()
	tolerate.Log(ctx, "determine the memory of this host", err) // without it, no guest fits
	var fits []Fit
	for _, g := range guests {
		fits = append(fits, load.Apply(g.fit))
	}
	return standbyAnswer{Fits: answering(q.Salt, fits), Load: load}, ctx.Err()
}

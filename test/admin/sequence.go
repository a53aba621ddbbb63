package admin

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgregory.net/rapid"

	"virtlvm/internal/api"
)

// action is a kind of step. It first establishes what it needs, such as a running guest, so that any sequence is valid.
type action struct {
	weight int
	run    func(*administrator)
}

func actions() map[string]action {
	all := guestActions()
	maps.Copy(all, selectionActions())
	maps.Copy(all, accessActions())
	maps.Copy(all, clusterSettingsActions())
	maps.Copy(all, aftermathActions())
	for _, more := range []map[string]action{provisionActions(), volumeActions(), snapshotActions(), backupActions(), virshActions(), hostActions(), storageActions(), alarmActions()} {
		maps.Copy(all, more)
	}
	return all
}

// Actions returns the names of all kinds of steps. That of a virtlvm command is its type.
func Actions() []string { return keys(actions()) }

// Step is one step of a sequence. Its seed selects the guest, the host and the options.
type Step struct {
	Action string
	Seed   uint64
}

// Sequence is a test case. Its seed selects the first guests.
type Sequence struct {
	Seed  uint64
	Steps []Step
}

// String returns the form that ParseSequence reads, such as "7,snapshot.create:12,write:3".
func (s Sequence) String() string {
	words := []string{fmt.Sprint(s.Seed)}
	for _, step := range s.Steps {
		words = append(words, fmt.Sprint(step.Action, ":", step.Seed))
	}
	return strings.Join(words, ",")
}

// GoString is the form in which rapid reports a sequence.
func (s Sequence) GoString() string { return s.String() }

// ParseSequence is the reverse of Sequence.String.
func ParseSequence(text string) (s Sequence, err error) {
	words := strings.Split(text, ",")
	s.Seed, err = strconv.ParseUint(words[0], 10, 64)
	for _, word := range words[1:] {
		name, number, _ := strings.Cut(word, ":")
		seed, invalid := strconv.ParseUint(number, 10, 64)
		if invalid != nil || !slices.Contains(Actions(), name) {
			return s, fmt.Errorf("invalid step %q; specify ACTION:SEED", word)
		}
		s.Steps = append(s.Steps, Step{name, seed})
	}
	return s, err
}

func weighted() (names []string) {
	all := actions()
	for _, name := range keys(all) {
		names = append(names, slices.Repeat([]string{name}, all[name].weight)...)
	}
	return names
}

const seeds = 1000

func randomStep(names []string, r *rand.Rand) Step {
	return Step{names[r.IntN(len(names))], r.Uint64N(seeds)}
}

// Sequences generates sequences of 10 steps on average. rapid shrinks one by removing steps.
func Sequences() *rapid.Generator[Sequence] {
	names := weighted()
	return rapid.Custom(func(t *rapid.T) Sequence {
		// rapid prefers small numbers, which would distort the weights. It only supplies seeds.
		salt := rapid.Uint64().Draw(t, "salt")
		s := Sequence{Seed: rand.New(rand.NewPCG(salt, 0)).Uint64N(seeds)}
		for part := range uint64(2) {
			for _, n := range rapid.SliceOfN(rapid.Uint64(), 0, 20).Draw(t, "steps") {
				s.Steps = append(s.Steps, randomStep(names, rand.New(rand.NewPCG(salt+part+1, n))))
			}
		}
		return s
	})
}

// Long returns one sequence of n steps. It contains every action if n allows that.
func Long(seed uint64, n int) Sequence {
	r, names := rand.New(rand.NewPCG(seed, 0)), weighted()
	s := Sequence{Seed: seed}
	for _, name := range Actions() {
		s.Steps = append(s.Steps, Step{name, r.Uint64N(seeds)})
	}
	for len(s.Steps) < n {
		s.Steps = append(s.Steps, randomStep(names, r))
	}
	r.Shuffle(len(s.Steps), func(i, j int) { s.Steps[i], s.Steps[j] = s.Steps[j], s.Steps[i] })
	s.Steps = s.Steps[:n]
	return s
}

// Faultless is Long without the steps that fail a host, or that expect to set the only notification target.
func Faultless(seed uint64, n int) Sequence {
	s := Long(seed, 2*n)
	s.Steps = slices.DeleteFunc(s.Steps, func(step Step) bool {
		return slices.Contains([]string{"host.fail", "host.recover", "host.reinstall", api.KindHostRemove, "notify.set"}, step.Action)
	})
	s.Steps = s.Steps[:min(n, len(s.Steps))]
	return s
}

// Tally counts the attempts and successes of each action.
type Tally map[string]struct{ Tried, Succeeded int }

func (t Tally) count(name string, ok bool) {
	n := t[name]
	if n.Tried++; ok {
		n.Succeeded++
	}
	t[name] = n
}

// Idle returns the actions that have never succeeded.
func (t Tally) Idle() []string {
	return slices.DeleteFunc(Actions(), func(name string) bool { return t[name].Succeeded > 0 })
}

func (t Tally) String() string {
	var b strings.Builder
	for _, name := range append(Actions(), PowerCuts, Restarts, Cancellations, BesideSilence, SilentStarts) {
		fmt.Fprintf(&b, "%-26s %6d of %6d succeeded\n", name, t[name].Succeeded, t[name].Tried)
	}
	return b.String()
}

// Run runs a sequence and returns the first violation of an invariant. Without one, it leaves no guest or volume behind.
func Run(driver Driver, site Site, s Sequence, tally Tally) error {
	a := newAdministrator(driver, site, tally)
	step := func(name string, seed uint64, run func(*administrator)) {
		a.Logf("%s", name)
		began := time.Now()
		a.random = rand.New(rand.NewPCG(seed, s.Seed))
		run(a)
		a.Logf("    took %.1f s", time.Since(began).Seconds())
	}
	return attempt(func() {
		step("set-up", 0, (*administrator).setUp)
		all := actions()
		for i, next := range s.Steps {
			step(fmt.Sprintf("step %d of %d: %s:%d", i+1, len(s.Steps), next.Action, next.Seed), next.Seed, all[next.Action].run)
		}
		step("clean-up", 0, (*administrator).finish)
		must(cmp.Or(a.surprises...))
	})
}

func newAdministrator(driver Driver, site Site, tally Tally) *administrator {
	a := &administrator{
		Site: site, driver: driver, tally: tally, state: driver.Observe(),
		spare: map[string]*disk{}, kept: map[string]bool{}, foreign: map[string]bool{}, old: map[string][]Domain{},
	}
	for name := range a.state.Volumes {
		a.foreign[name] = true
	}
	return a
}

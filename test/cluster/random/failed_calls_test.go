package random

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/all"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/test/admin"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

var (
	failedCalls = flag.String("calls.match", "", "in TestFailedCalls, fail the calls that match this expression; . selects all")
	showCalls   = flag.Bool("calls.show", false, "print the outcome of each call of TestFailedCalls")
	callSeed    = flag.Uint64("calls.seed", 1, "first seed of TestFailedCalls; with every third, the guest is shut off")
)

// callSample selects the calls that TestFailedCalls fails without -calls.match, by command type.
var callSample = map[string]string{
	api.KindBackupCreate:    `^record.*create/manifest\.go`,
	api.KindGuestRename:     `^(libvirt|lvchange)`, // the registry's loop may make the call to libvirt first
	api.KindClusterSelftest: `^lvremove at record/writer`,
}

// TestFailedCalls fails each call of each command type to LVM, libvirt, a record or a peer once. The command must fail,
// warn, or store the same as without the fault.
func TestFailedCalls(t *testing.T) {
	suite.Ordinary(t)
	for _, kind := range cluster.SortedKeys(all.All(deps.Deps{})) {
		match := *failedCalls
		if match == "" {
			match = callSample[kind]
		}
		if match == "" {
			continue
		}
		t.Run(kind, func(t *testing.T) {
			if kind == api.KindVolumeRelocate || kind == api.KindVolumePVMove {
				t.Skip("it is a sub-command of vg.evacuate or vg.reduce")
			}
			t.Parallel()
			s := &callSweep{t: t, kind: kind, match: regexp.MustCompile(match), outcomes: map[string]int{}}
			s.runWithoutFault()
			t.Logf("%s makes %d calls", kind, len(s.pending))
			for left := len(s.pending); left > 0; left = len(s.pending) {
				s.onNewHosts(s.failCalls)
				require.Less(t, len(s.pending), left, "the seed no longer yields the command")
			}
			t.Logf("%s with seed %d: %v", kind, s.seed, s.outcomes)
			if *failedCalls == "" {
				require.NotEmpty(t, s.outcomes, "the sample matches no call")
			}
		})
	}
}

// callSweep is TestFailedCalls for one command type.
type callSweep struct {
	t     *testing.T
	kind  string
	match *regexp.Regexp
	seed  uint64

	// Without a fault:
	warnings []api.Warning
	stored   []string

	mu       sync.Mutex
	pending  []string // the calls that have yet to fail
	outcomes map[string]int
}

func (s *callSweep) onNewHosts(submit func(*rig.AdminSim, admin.Request)) {
	story, err := onSimulatedHosts(s.t, s.seed, func(sim *rig.AdminSim, site admin.Site) error {
		return admin.WithCommand(sim, site, s.kind, s.seed, func(r admin.Request) { submit(sim, r) })
	})
	require.NoError(s.t, err, story)
}

// runWithoutFault finds a seed with which the command succeeds, and notes its calls and its result.
func (s *callSweep) runWithoutFault() {
	for s.seed = *callSeed; s.seed < *callSeed+30; s.seed++ {
		s.pending = nil
		s.onNewHosts(func(sim *rig.AdminSim, r admin.Request) {
			sim.Observe()
			if c := s.submit(sim, r, s.noteCall); c.Outcome != "" {
				s.warnings = c.Warnings
				s.stored = storedState(sim)
			}
		})
		if s.stored != nil {
			return
		}
	}
	s.t.Fatal("the command never succeeds")
}

func (s *callSweep) noteCall(call string) error {
	if s.match.MatchString(call) && !slices.Contains(s.pending, call) {
		s.pending = append(s.pending, call)
	}
	return nil
}

var errInjected = errors.New("injected input/output error")

// failCalls submits the command, and fails the first pending call that it makes. New hosts are expensive, so it goes
// on for as long as the command fails and changes nothing.
func (s *callSweep) failCalls(sim *rig.AdminSim, r admin.Request) {
	before := storedState(sim)
	for fresh := true; len(s.pending) > 0; fresh = false {
		failed := ""
		c := s.submit(sim, r, func(call string) error {
			i := slices.Index(s.pending, call)
			if failed != "" || i < 0 {
				return nil
			}
			failed = call
			s.pending = slices.Delete(s.pending, i, i+1)
			return errInjected
		})
		if failed == "" {
			if fresh { // the rest depends on the order of goroutines
				s.outcomes["not reached"] = len(s.pending)
				s.pending = nil
			}
			return
		}
		after := storedState(sim)
		outcome := s.judge(sim, failed, c, after)
		s.outcomes[outcome]++
		if *showCalls {
			s.t.Logf("%s: %s: %s", outcome, failed, c.Error)
		}
		if c.Error == "" || !slices.Equal(before, after) {
			return
		}
	}
}

func (s *callSweep) judge(sim *rig.AdminSim, call string, c api.Command, stored []string) (outcome string) {
	switch {
	case c.Error != "":
		return "failed"
	case c.Finished.IsZero():
		s.t.Errorf("%s does not end after a failure of %s: it is %s: %s", s.kind, call, c.State, c.Why)
		return "wrong"
	case len(c.Warnings) > len(s.warnings):
		return "warned"
	case slices.Equal(stored, s.stored):
		return "same"
	}
	if strings.Contains(call, "placement/survey.go") && slices.Equal(withoutHosts(stored), withoutHosts(s.stored)) {
		return "same on another host" // one that cannot be evaluated is not chosen
	}
	sim.Wait(2 * time.Minute) // the daemons' loops may complete it
	stored = storedState(sim)
	if slices.Equal(stored, s.stored) {
		return "same later"
	}
	s.t.Errorf("%s conceals a failure of %s\nresult: %s\nmissing:\n%s\nunexpected:\n%s",
		s.kind, call, c.Outcome, linesNotIn(s.stored, stored), linesNotIn(stored, s.stored))
	return "wrong"
}

var hostNames = regexp.MustCompile(`kvm-[a-c]|"id": \d`)

func withoutHosts(lines []string) (plain []string) {
	for _, line := range lines {
		plain = append(plain, hostNames.ReplaceAllString(line, "HOST"))
	}
	slices.Sort(plain)
	return plain
}

// linesNotIn counts repeated lines, because those of two objects can be the same without their incidentals.
func linesNotIn(lines, other []string) string {
	lines = slices.Clone(lines)
	for _, line := range other {
		if i := slices.Index(lines, line); i >= 0 {
			lines = slices.Delete(lines, i, i+1)
		}
	}
	return strings.Join(lines, "\n")
}

// submit runs a command to its end. fault decides each call that any host makes for it.
func (s *callSweep) submit(sim *rig.AdminSim, r admin.Request, fault func(call string) error) api.Command {
	if r.Kind == api.KindBackupRestore {
		sim.ShowToGuests(sim.Dir)
	}
	sim.Cluster.Fault.Set(func(what string) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		return fault(what + " at " + callSite())
	})
	defer sim.Cluster.Fault.Set(nil)
	waiting, cancel := context.WithTimeout(sim.Cluster.Traced(ctx), 20*time.Minute)
	defer cancel()
	m := sim.Cluster.Hosts[r.Host].Node().Commands()
	c, err := m.Request(waiting, command.NewRequest(r.Kind, "", r.Args), "operator uid 0")
	if err != nil {
		return api.Command{Error: err.Error()}
	}
	m.AwaitEnd(waiting, c.ID)
	c, err = m.View(ctx, c.ID, false)
	require.NoError(sim.T, err)
	return c
}

var (
	sweptCode    = regexp.MustCompile(`^virtlvm/internal/(command|cluster|backup)`)
	recordFormat = regexp.MustCompile(`/record\.(injectedFault|segmentReader|readerFunc|readHeader|readSections|load)`)
)

// callSite identifies a call by its stack, because goroutines change the order of calls. A loop thus makes one call.
// So do the queries within one call of the engine, and the parts of one record.
func callSite() string {
	callers := make([]uintptr, 128)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	var lines []string
	for more := true; more; {
		var f runtime.Frame
		f, more = frames.Next()
		if sweptCode.MatchString(f.Function) && !recordFormat.MatchString(f.Function) {
			lines = append(lines, fmt.Sprintf("%s/%s:%d", filepath.Base(filepath.Dir(f.File)), filepath.Base(f.File), f.Line))
		}
	}
	return strings.Join(lines, " < ")
}

// Package sweep kills QEMU or cuts the power of a container host at each change that an operation makes to a guest's storage,
// and checks that the guest loses no flushed write.
//
// The host runs under a seccomp filter that makes its writes, renames and LVM commands wait for this process. Before each
// of them, a watch compares the guest's headers, tags and documents with what it saw last; a difference is a point. An
// undisturbed run discovers the points, and each is then tried on a new guest. For a power cut, all later accesses to that
// guest's storage are left waiting, so that many guests can share one cut, each at its own point.
package sweep

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"virtlvm/test/e2e/cluster"
	"virtlvm/test/san"
)

const (
	sharedDir = cluster.SharedDir + "/sweep"
	// batchSize balances the cost of a reboot against that of volume groups, each of which slows every command down.
	batchSize = 6
	// patience bounds the wait for anything that must happen.
	patience = 3 * time.Minute
)

// Fault is what happens at a point.
type Fault string

// The faults.
const (
	NoFault  Fault = "none"
	KillQEMU Fault = "kill"
	PowerCut Fault = "power"
)

// Case is a fault at a point of an operation.
type Case struct {
	Operation Operation
	Fault     Fault
	Point     Point
}

func (c Case) String() string {
	if c.Fault == NoFault {
		return c.Operation.Name
	}
	return fmt.Sprintf("%s,%s,%s", c.Operation.Name, c.Fault, c.Point)
}

// Result is the outcome of a case.
type Result struct {
	Case    Case
	Points  []Point // up to the fault
	Reached bool    // if not, the operation has made fewer changes this time
	Chosen  bool    // the start was refused until the current image was chosen
	Err     error
	ended   bool // the operation has ended before the fault
}

// AllCases returns both faults at each point of an undisturbed run.
func (r Result) AllCases() (all []Case) {
	for _, p := range r.Points {
		all = append(all, Case{r.Case.Operation, PowerCut, p})
		if p.live {
			all = append(all, Case{r.Case.Operation, KillQEMU, p})
		}
	}
	return all
}

// Cases returns one fault at each point. That is a power cut, unless only the status file changes next: a cut at that
// next point leaves the same tags and definitions, and more writes. It omits the writes of the record, which do not involve
// QEMU; test/cluster cuts the power at those.
func (r Result) Cases() (all []Case) {
	for i, p := range r.Points {
		triedWithNext := p.withNext && r.Points[i+1].Kind != kindRecord
		if p.Kind == kindRecord || triedWithNext {
			continue
		}
		fault := PowerCut
		statusFollows := i+1 < len(r.Points) && r.Points[i+1].Kind == kindStatus
		if p.live && statusFollows {
			fault = KillQEMU
		}
		all = append(all, Case{r.Case.Operation, fault, p})
	}
	return all
}

// Sweep tries cases on a cluster, whose first host is the one that fails.
type Sweep struct {
	cluster *cluster.Cluster
	san     *san.SAN
	undo    func() error
	watches sync.Map // by slot

	guests  int      // how many have been named
	free    []string // slots
	created []string // volume groups
}

// Start reboots the first host under the filter.
func Start(ctx context.Context, c *cluster.Cluster) (_ *Sweep, err error) {
	s := &Sweep{cluster: c}
	s.undo, err = c.A.BootUnder(ctx, func() error {
		l, err := intercept(storageCalls()...)
		if err == nil {
			go s.serve(l)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if s.san, err = c.OpenSAN(); err != nil {
		return nil, err
	}
	dir := c.SharedPath(sharedDir)
	return s, errors.Join(
		os.MkdirAll(dir, 0o755),
		os.WriteFile(dir+"/boot", bootSector(), 0o644),
		os.WriteFile(dir+"/prelude.sh", []byte(prelude), 0o644))
}

// Close removes the volume groups and the filter.
func (s *Sweep) Close(ctx context.Context) (failed error) {
	for _, vg := range s.created {
		err := s.cluster.All(func(h *cluster.Host) error {
			_, err := h.Must(ctx, "vgchange -qq --lockstop "+vg)
			return err
		})
		failed = errors.Join(failed, err, s.san.RemoveVG(vg))
	}
	return errors.Join(failed, os.RemoveAll(s.cluster.SharedPath(sharedDir)), s.san.Close(), s.undo())
}

// serve answers the host's calls until this process ends. Without it, the host would hang.
func (s *Sweep) serve(l listener) {
	must := func(err error) {
		if err != nil {
			panic(fmt.Errorf("cannot serve the seccomp listener: %w", err))
		}
	}
	for {
		c, err := l.receive()
		must(err)
		a, err := c.classify()
		w, watched := s.watches.Load(a.slot)
		if err != nil || !watched {
			must(l.permit(c))
			continue
		}
		go func() {
			if w.(*watch).admit(a) {
				must(l.permit(c))
			}
		}()
	}
}

// Try runs cases, and reports each once. It repeats those that others have kept from their points.
func (s *Sweep) Try(ctx context.Context, cases []Case, report func(Result)) error {
	repeated := map[Case]bool{}
	for _, fault := range []Fault{NoFault, KillQEMU, PowerCut} {
		queue := slices.DeleteFunc(slices.Clone(cases), func(c Case) bool { return c.Fault != fault })
		for len(queue) > 0 {
			size := min(len(queue), batchSize)
			results, err := s.runBatch(ctx, queue[:size])
			if err != nil {
				return err
			}
			queue = queue[size:]
			for _, r := range results {
				missed := fault != NoFault && !r.Reached && r.Err == nil
				givenUp := r.ended && repeated[r.Case]
				if !missed || givenUp {
					report(r)
					continue
				}
				repeated[r.Case] = repeated[r.Case] || r.ended
				queue = append(queue, r.Case)
			}
		}
	}
	return nil
}

func (s *Sweep) runBatch(ctx context.Context, cases []Case) ([]Result, error) {
	b := batch{Sweep: s, fault: cases[0].Fault}
	for _, c := range cases {
		t, err := s.newTrial(ctx, c)
		if err != nil {
			return nil, err
		}
		b.trials = append(b.trials, t)
	}
	results, err := b.run(ctx)
	for _, t := range b.trials {
		if t.failed == nil { // otherwise the slot is not empty
			s.free = append(s.free, t.slot)
		}
	}
	return results, err
}

func (s *Sweep) newTrial(ctx context.Context, c Case) (*trial, error) {
	s.guests++
	t := &trial{Sweep: s, Case: c, ledger: newLedger(), slot: fmt.Sprint("slot", s.guests)}
	if len(s.free) > 0 {
		t.slot = s.free[0]
		s.free = s.free[1:]
	}
	t.guest = fmt.Sprint(t.slot, "g", s.guests)
	for _, vg := range t.groups() {
		if slices.Contains(s.created, vg) {
			continue
		}
		if _, err := s.cluster.A.Must(ctx, "sanfake vg "+vg); err != nil {
			return nil, err
		}
		s.created = append(s.created, vg)
	}
	return t, nil
}

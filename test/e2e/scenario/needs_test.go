//go:build e2e

package scenario

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"
)

// need is something that container hosts lack. A scenario declares it with need.run in place of run.
type need string

const (
	nothing     need = ""
	realLVM     need = "LVM" // also for measurements, which compare with it
	realSanlock need = "sanlock"
	appArmor    need = "AppArmor"
	kernel      need = "kernel" // NFS, device-mapper, iSCSI, and features that not every machine enables
	// rootSquash scenarios run on both kinds of hosts, because only a real share squashes root; see nfsShare.
	rootSquash need = "root_squash"
	// minutes scenarios wait for the daemon's timers. They run on container hosts, but never as part of a sample.
	minutes need = "minutes"
)

// selection decides which scenarios run.
type selection struct {
	container bool
	rest      bool // only what container hosts do not cover
	// Every so many scenarios run, beginning at an offset.
	every, offset int

	seen    int
	omitted []string // for a need, as "TestName/scenario (need)"
}

// newSelection reads E2E_REST, E2E_SAMPLE and E2E_SAMPLE_OFFSET.
func newSelection(container bool) (s selection, err error) {
	s = selection{container: container, rest: os.Getenv("E2E_REST") != ""}
	every, offset := cmp.Or(os.Getenv("E2E_SAMPLE"), "1"), cmp.Or(os.Getenv("E2E_SAMPLE_OFFSET"), "0")
	if s.every, err = strconv.Atoi(every); err != nil || s.every < 1 {
		return s, fmt.Errorf("the sample must be a positive number, not %q", every)
	}
	if s.offset, err = strconv.Atoi(offset); err != nil || s.offset < 0 {
		return s, fmt.Errorf("the offset of the sample must be zero or a positive number, not %q", offset)
	}
	return s, nil
}

// admits reports whether the next scenario runs.
func (s *selection) admits(name string, n need) bool {
	covered := n == nothing || n == minutes
	switch {
	case s.container && !covered && n != rootSquash, s.every > 1 && n == minutes:
		s.omitted = append(s.omitted, fmt.Sprintf("%s (%s)", name, n))
		return false
	case s.rest && covered:
		return false
	}
	s.seen++
	return (s.seen-1)%s.every == s.offset%s.every
}

// run runs the selected scenarios in their order, each as a subtest.
func (n need) run(t *testing.T, scenarios ...scenario) {
	for _, s := range scenarios {
		if suite.selection.admits(t.Name()+"/"+s.name, n) {
			runOne(t, s)
		}
	}
}

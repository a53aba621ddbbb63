package san

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// FaultKind is a type of injected fault.
type FaultKind string

// Types of faults. Failures of lvmlockd, sanlock and whole hosts are methods of Host.
const (
	// FaultHang blocks the program for Fault.For, or until the fault is cleared. It blocks before any effect, or with
	// After, between the effects and the output.
	FaultHang FaultKind = "hang"
	// FaultExit makes the program exit with ExitCode and Stderr, without effect. If Volume is set, lvchange fails only
	// for that volume.
	FaultExit FaultKind = "exit"
	// FaultGarbage prints Stdout, or half a JSON report, instead of the output.
	FaultGarbage FaultKind = "garbage"
	// FaultWarnings prints Stdout, or a common warning, before the output.
	FaultWarnings FaultKind = "warnings"
	// FaultMissing behaves as if the program were not installed.
	FaultMissing FaultKind = "missing"
	// FaultUnlock makes -an remove the device, keep the lock and exit with 0.
	FaultUnlock FaultKind = "unlock"
	// FaultActivate takes the lock, and then fails to create the device.
	FaultActivate FaultKind = "activate"
	// FaultGlobalLock behaves as if another host held the global lock, so that reports of all VGs fail.
	FaultGlobalLock FaultKind = "global lock"
	// FaultTorn gives the header and the text that a direct read finds a wrong checksum.
	FaultTorn FaultKind = "torn"
	// FaultStaleArea lets a direct read find the previous version on the second LUN of a VG.
	FaultStaleArea FaultKind = "stale area"
	// FaultVGLocked lets a direct read find the lock of a VG held exclusively. Programs still get the lock.
	FaultVGLocked FaultKind = "VG locked"
)

// Values of Fault.Tool that are not programs.
const (
	// ToolRead selects the calls of Host.ReadAt. Their words are the VG and the part, as in "vg_san header". FaultExit is an I/O error.
	ToolRead = "read"
	// ToolListing selects both ways to list a VG, as a fault of its storage does: lvs, and the direct read of its header. FaultHang
	// counts both. FaultExit counts only lvs, and fails all reads until it is used up. An empty Tool includes it.
	ToolListing = "listing"
)

// FaultKinds lists all types of faults.
func FaultKinds() []FaultKind {
	return []FaultKind{
		FaultHang, FaultExit, FaultGarbage, FaultWarnings, FaultMissing, FaultUnlock, FaultActivate, FaultGlobalLock,
		FaultTorn, FaultStaleArea, FaultVGLocked,
	}
}

// Fault makes matching calls fail. An empty Host, Tool, Match or Volume matches every call.
type Fault struct {
	ID     int // set by AddFault
	Kind   FaultKind
	Host   string
	Tool   string // "lvchange", "lvs", ..., ToolRead, ToolListing
	Match  string // words of the command line, as in "-aey"
	Volume string // "vg/lv" among the arguments
	// Nth restricts the fault to one matching call, counted from 1. 0 selects all.
	Nth int
	// Times limits the number of affected calls. 0 is unlimited.
	Times    int
	For      time.Duration // FaultHang; 0 blocks until cleared
	After    bool          // FaultHang
	Stuck    bool          // FaultHang: SIGTERM does not end it
	ExitCode int           // FaultExit; 0 means 5
	Stderr   string        // FaultExit
	Stdout   string        // FaultGarbage, FaultWarnings

	Matched, Hit int // calls so far; set by the SAN
}

// AddFault arms a fault and returns its id.
func (s *SAN) AddFault(f Fault) (int, error) {
	if !slices.Contains(FaultKinds(), f.Kind) {
		return 0, fmt.Errorf("no fault of kind %q", f.Kind)
	}
	err := s.update(func(st *state) error {
		st.NextFault++
		f.ID, f.Matched, f.Hit = st.NextFault, 0, 0
		st.Faults = append(st.Faults, &f)
		return nil
	})
	return f.ID, err
}

// ClearFaults disarms the faults with these IDs, or all. Programs that they block continue.
func (s *SAN) ClearFaults(ids ...int) error {
	return s.update(func(st *state) error {
		st.Faults = slices.DeleteFunc(st.Faults, func(f *Fault) bool {
			return len(ids) == 0 || slices.Contains(ids, f.ID)
		})
		return nil
	})
}

// Faults are the armed faults with their counts.
func (s *SAN) Faults() ([]Fault, error) {
	var out []Fault
	err := s.view(func(st *state) error {
		for _, f := range st.Faults {
			out = append(out, *f)
		}
		return nil
	})
	return out, err
}

// matches reports whether the fault counts a call.
func (f *Fault) matches(host string, argv []string) bool {
	return f.hasTool(argv) && f.hasWords(host, argv)
}

func (f *Fault) hasTool(argv []string) bool {
	switch {
	case f.Tool != "" && f.Tool != ToolListing:
		return f.Tool == argv[0]
	case argv[0] == ToolRead:
		return f.Kind == FaultHang && argv[2] == PartHeader
	}
	return f.Tool == "" || argv[0] == "lvs"
}

// breaksLUN reports whether the fault fails a direct read without counting it, so that the reader turns to lvs.
func (f *Fault) breaksLUN(host string, r Read) bool {
	isOfListing := f.Tool == "" || f.Tool == ToolListing
	return f.Kind == FaultExit && isOfListing && !f.isUsedUp() && f.hasWords(host, r.argv())
}

func (f *Fault) isUsedUp() bool {
	return (f.Nth != 0 && f.Matched >= f.Nth) || (f.Times != 0 && f.Hit >= f.Times)
}

func (f *Fault) hasWords(host string, argv []string) bool {
	if f.Host != "" && f.Host != host {
		return false
	}
	line := " " + strings.Join(argv[1:], " ") + " "
	if f.Match != "" && !strings.Contains(line, " "+f.Match+" ") {
		return false
	}
	return f.Volume == "" || strings.Contains(line, " "+f.Volume+" ")
}

// hits counts a call for the faults that match it, and returns those that affect it.
func (s *SAN) hits(host string, argv []string) ([]Fault, error) {
	var out []Fault
	err := s.update(func(st *state) error {
		for _, f := range st.Faults {
			if !f.matches(host, argv) {
				continue
			}
			f.Matched++
			if f.Nth != 0 && f.Matched != f.Nth || f.Times != 0 && f.Hit >= f.Times {
				continue
			}
			f.Hit++
			out = append(out, *f)
		}
		return nil
	})
	return out, err
}

// armed reports whether a fault has not been cleared.
func (s *SAN) armed(id int) bool {
	found := false
	_ = s.view(func(st *state) error {
		found = slices.ContainsFunc(st.Faults, func(f *Fault) bool { return f.ID == id })
		return nil
	})
	return found
}

package platform

import (
	"fmt"
	"slices"
	"strings"
)

// QEMU is a release of QEMU, as libvirt encodes it: major * 1,000,000 + minor * 1,000 + micro. Zero is unknown.
type QEMU uint64

func (q QEMU) String() string { return fmt.Sprintf("%d.%d.%d", q/1_000_000, q/1000%1000, q%1000) }

// Series returns the first release with the same major and minor number.
func (q QEMU) Series() QEMU { return q - q%1000 }

// DiscardRisk says which discard settings of a qcow2 disk can corrupt data. Each value includes the lower ones.
type DiscardRisk int

// The risks.
const (
	NoRisk      DiscardRisk = iota
	NoUnrefRisk             // discard_no_unref='on'
	UnmapRisk               // discard='unmap' as well
)

// Fault is a known fault of QEMU that concerns the disks of guests.
type Fault struct {
	// Effect completes the sentence "This release ...".
	Effect string
	// Since is the first release that has the fault, or zero if all supported ones before the fix do.
	Since QEMU
	// Fixes has the first corrected release of each series that has got the fix, in ascending order. All releases after the last one
	// are corrected too. Any other series has never been.
	Fixes []QEMU
	// Risk names the settings without which the fault does not occur.
	Risk DiscardRisk
	// Urgent is set if an upgrade is advised, because the fault can corrupt a disk that has ordinary settings.
	Urgent bool
}

// Faults is the table that decides the discard settings of disks and the result of `virtlvm check`. A test compares it with the
// one in docs/reference/support.md. The comments name the commits in QEMU's master branch.
func Faults() []Fault {
	return []Fault{
		{ // b8bfb1478d
			Effect: "can corrupt a qcow2 image when a guest discards and writes at the same time",
			Fixes:  []QEMU{10_000_011, 10_002_004, 11_000_002, 11_001_000},
			Risk:   UnmapRisk,
			Urgent: true,
		},
		{ // 3fe45543bf
			Effect: "destroys the data of internal snapshots when a guest with discard_no_unref discards",
			Since:  8_001_000,
			Fixes:  []QEMU{10_000_016, 11_001_004, 11_002_000},
			Risk:   NoUnrefRisk,
		},
		{ // 0f51f9c342, which corrects 32125b1460
			Effect: "can miss a write when the move of a running guest's disk begins",
			Since:  8_000_000,
			Fixes:  []QEMU{10_000_009, 10_001_005, 10_002_002, 11_000_000},
			Urgent: true,
		},
		{ // 429bf66a1f. Each of these releases also has 9c8430f5d6, which corrects a second race.
			Effect: "can crash when a busy disk with an I/O thread gets a limit",
			Fixes:  []QEMU{10_000_015, 11_001_003, 11_002_000},
		},
	}
}

// NextFix returns the first corrected release from q on, which is q itself if it does not have the fault.
func (f Fault) NextFix(q QEMU) QEMU {
	if q != 0 && q < f.Since {
		return q
	}
	for _, fix := range f.Fixes {
		if fix.Series() >= q.Series() {
			return max(fix, q)
		}
	}
	return q
}

// Affects reports whether a release has the fault. An unknown one may.
func (f Fault) Affects(q QEMU) bool { return f.NextFix(q) != q }

// Faults returns those of the release.
func (q QEMU) Faults() []Fault {
	return slices.DeleteFunc(Faults(), func(f Fault) bool { return !f.Affects(q) })
}

// DiscardRisk returns the highest risk among the faults of the release.
func (q QEMU) DiscardRisk() (risk DiscardRisk) {
	for _, f := range q.Faults() {
		risk = max(risk, f.Risk)
	}
	return risk
}

// HostQEMU is what is known about the QEMU of a host.
type HostQEMU struct {
	Host    string
	Release QEMU // from its latest answer; zero if it has never given one
	Silent  bool // it has not answered the latest question
}

// HostQEMUs describes several hosts.
type HostQEMUs []HostQEMU

// KnownRisk is the risk on the hosts whose release is known. It justifies the removal of a setting that a guest has.
func (all HostQEMUs) KnownRisk() (risk DiscardRisk) {
	for _, h := range all {
		if h.Release != 0 {
			risk = max(risk, h.Release.DiscardRisk())
		}
	}
	return risk
}

// PossibleRisk is the risk that the hosts have not ruled out. It decides which settings a disk may get.
func (all HostQEMUs) PossibleRisk() DiscardRisk {
	isUnknown := func(h HostQEMU) bool { return h.Silent || h.Release == 0 }
	if len(all) == 0 || slices.ContainsFunc(all, isUnknown) {
		return UnmapRisk
	}
	return all.KnownRisk()
}

// Culprits names the releases to which KnownRisk is due, each with one host, such as "QEMU 7.2.22 on kvm-a".
func (all HostQEMUs) Culprits() string {
	var names []string
	named := map[QEMU]bool{}
	risk := all.KnownRisk()
	for _, h := range all {
		if h.Release != 0 && h.Release.DiscardRisk() == risk && !named[h.Release] {
			named[h.Release] = true
			names = append(names, fmt.Sprintf("%s on %s", h.Release, h.Host))
		}
	}
	return "QEMU " + strings.Join(names, " and ")
}

// Unknown returns the hosts that have never reported their release.
func (all HostQEMUs) Unknown() (hosts []string) {
	for _, h := range all {
		if h.Release == 0 {
			hosts = append(hosts, h.Host)
		}
	}
	return hosts
}

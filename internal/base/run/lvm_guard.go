package run

import (
	"regexp"
	"slices"
	"strings"
)

// A host that misses a physical volume (PV) must not write the metadata of its VG. LVM would store the flag MISSING, and
// then refuse to create, extend or activate volumes on every host, even after the PV has returned.
//
// Most LVM commands refuse such a write themselves. The others get a selection, which LVM evaluates under the VG's lock.
// If it does not match, LVM changes nothing and exits with 0, so a Runner returns the error of CheckGuard instead.
// Only vgextend takes no selection, and needs a check by its caller.

// allPVsPresent selects the objects of a VG unless a PV is absent on this host, or is flagged as missing.
const allPVsPresent = "vg_missing_pv_count=0"

// missingWarning matches what LVM prints for each PV that vg_missing_pv_count includes.
var missingWarning = regexp.MustCompile(`WARNING: VG (\S+) (?:is|was) missing PV `)

// stateOptions make lvchange and vgchange change the state of this host, and not the metadata.
var stateOptions = []string{"--activate", "--refresh", "--lockstart", "--lockstop"}

// IncompleteVGError means that LVM has changed nothing, because a VG lacks a PV.
type IncompleteVGError struct {
	VG string
}

func (e *IncompleteVGError) Error() string {
	return "volume group " + e.VG + " was not changed, because one of its physical volumes is missing; see 'virtlvm status'"
}

// needsGuard reports whether a command would write the metadata of a VG that lacks a PV.
func (c Cmd) needsGuard() bool {
	program := c.Name
	if program == "lvm" && len(c.Args) > 0 {
		program = c.Args[0]
	}
	changesState := func(arg string) bool { return strings.HasPrefix(arg, "-a") || slices.Contains(stateOptions, arg) }
	switch program {
	case "lvremove", "vgremove":
		return true
	case "lvchange", "vgchange":
		return !slices.ContainsFunc(c.Args, changesState)
	}
	return false
}

// guardArgs returns the selection of a command that needs one. It includes the command's own, because LVM uses only the last.
func (c Cmd) guardArgs() []string {
	if c.LVMCondition != "" && !c.needsGuard() {
		return []string{"--select", c.LVMCondition}
	}
	if !c.needsGuard() {
		return nil
	}
	selection := allPVsPresent
	for i := 1; i < len(c.Args); i++ {
		if c.Args[i-1] == "-S" || c.Args[i-1] == "--select" {
			selection = allPVsPresent + "&&(" + c.Args[i] + ")"
		}
	}
	return []string{"--select", selection}
}

// CheckGuard returns an *IncompleteVGError if a command has exited with 0 only because its selection did not match.
func (c Cmd) CheckGuard(res Result) error {
	if !c.needsGuard() {
		return nil
	}
	match := missingWarning.FindSubmatch(res.Stderr)
	if match == nil {
		return nil
	}
	return &IncompleteVGError{VG: string(match[1])}
}

package lvm

import (
	"cmp"
	"fmt"
	"strings"

	"virtlvm/internal/api"
)

// FailureKind classifies the failure of an operation on a volume or VG.
type FailureKind string

// Failure kinds, with the corresponding LVM messages.
const (
	HeldElsewhere     FailureKind = "held_elsewhere"      // LV locked by other host
	InUse             FailureKind = "in_use"              // open on this host
	LockMismatch      FailureKind = "lock_mismatch"       // already locked here with incompatible mode
	SharedNotPossible FailureKind = "shared_not_possible" // Shared activation not compatible with LV type
	SnapshotRefused   FailureKind = "snapshot_refused"    // Change of snapshot will also change its origin
	NoSuchVolume      FailureKind = "no_such_volume"      // Failed to find logical volume
	NoSuchVG          FailureKind = "no_such_vg"          // Volume group not found
	VGLockFailed      FailureKind = "vg_lock_failed"      // Cannot access VG due to failed lock
	LockFailed        FailureKind = "lock_failed"         // LV lock failed, for another reason than those below
	LockspaceInactive FailureKind = "lockspace_inactive"  // LV lock failed: lockspace is inactive
	LockdDown         FailureKind = "lockd_down"          // lvmlockd process is not running
	UnlockFailed      FailureKind = "unlock_failed"       // Failed to unlock logical volume: still locked, exit code 0 or not
	StartFailed       FailureKind = "start_failed"        // VG start failed
	GlobalLockHeld    FailureKind = "global_lock_held"    // Global lock failed: held by other host
	GlobalLockFailed  FailureKind = "global_lock_failed"  // Global lock failed, for another reason
	MissingPV         FailureKind = "missing_pv"          // run.IncompleteVGError
	Other             FailureKind = "other"               // any other message, verbatim
)

// Kind is the api kind of a failure.
func (k FailureKind) Kind() api.Kind {
	switch k {
	case HeldElsewhere:
		return api.KindHeld
	case InUse, LockMismatch:
		return api.KindInUse
	case MissingPV: // a command reports this kind as a refusal, and would wait for the LUN after another
		return api.KindInUse
	case SharedNotPossible, SnapshotRefused:
		return api.KindUnsupported
	case NoSuchVolume, NoSuchVG:
		return api.KindNotFound
	case VGLockFailed, LockFailed, LockspaceInactive, LockdDown, UnlockFailed, StartFailed, GlobalLockHeld, GlobalLockFailed:
		return api.KindLocking
	case Other:
	}
	return api.KindInternal
}

// Failure is one failure that LVM reported.
type Failure struct {
	Kind FailureKind
	// Volume is the "vg/lv" from the command line. If it is empty, the failure applies to the whole VG or to all
	// volumes.
	Volume string
	VG     string // "" if LVM reports none
	// LockVolume is the volume that owns the lock if that is not Volume, such as the pool of a thin volume.
	LockVolume string
	HostID     int    // of the holder, from LVM 2.03.33 on; else 0
	Holder     string // describes the holder of a VG's lock; see WithHolder
	Type       string // LVM's type of the volume, with SharedNotPossible
	Reason     string // LVM's reason, if any
	Stderr     string // the relevant lines
}

func (f Failure) text() string {
	switch f.Kind {
	case HeldElsewhere:
		return f.holder() + " holds " + f.lock()
	case InUse:
		return "it is open on this host"
	case LockMismatch:
		return "it is already locked on this host in another mode"
	case SharedNotPossible:
		return fmt.Sprintf("LVM does not support shared activation of type %s", f.Type)
	case SnapshotRefused:
		return "it is a snapshot, and LVM would also change its origin; activate it manually"
	case NoSuchVolume:
		return "no such logical volume"
	case NoSuchVG:
		return "no such volume group on this host"
	case LockspaceInactive:
		return "its lockspace is not active on this host; run " + f.remedy().String()
	case LockdDown:
		return "lvmlockd is not running on this host"
	case VGLockFailed:
		if f.contended() {
			return cmp.Or(f.Holder, f.holder()+" holds the lock of the volume group; try again")
		}
		return "locking the metadata failed" + f.because() + "; if the lockspace is not started, run " + f.remedy().String()
	case LockFailed:
		return "locking failed" + f.because()
	case UnlockFailed:
		return "its lock could not be released and is still held" + f.because()
	case StartFailed:
		return "its lockspace did not start" + f.because()
	case GlobalLockHeld:
		return f.holder() + " holds the LVM global lock; try again"
	case GlobalLockFailed:
		return "the LVM global lock could not be acquired" + f.because() + "; " + f.remedy().String() + " shows whether it is lost"
	case MissingPV, Other:
	}
	return f.Reason
}

// remedy returns the command that the text of a failure has, if it has one.
func (f Failure) remedy() api.Remedy {
	switch f.Kind {
	case LockspaceInactive:
		return api.Advise("vgchange --lockstart %s", f.VG)
	case VGLockFailed:
		return api.Advise("virtlvm check --fix")
	case GlobalLockFailed:
		return api.Advise("virtlvm check")
	default:
		return api.Remedy{}
	}
}

func (f Failure) holder() string {
	if f.HostID > 0 {
		return fmt.Sprintf("another host (host_id %d)", f.HostID)
	}
	return "another host"
}

func (f Failure) lock() string {
	if f.LockVolume != "" {
		return "the lock of " + f.LockVolume + ", which protects it"
	}
	return "its lock"
}

func (f Failure) because() string {
	if f.Reason == "" {
		return ""
	}
	return " (" + f.Reason + ")"
}

// Error describes an LVM command that failed in whole or in part. Targets that are not in Failures may have been
// changed, so read their state back. It matches *api.Error with errors.As.
type Error struct {
	Argv     []string
	ExitCode int       // can be 0 despite a failure
	Failures []Failure // at least one, in the order reported
	Stderr   string    // complete output
	cause    error     // the runner's error; can be nil with exit code 0
}

// Kind returns the kind of the first failure.
func (e *Error) Kind() api.Kind { return e.Failures[0].Kind.Kind() }

// Error lists each volume and its failure on one line.
func (e *Error) Error() string {
	all := targets(e.Argv)
	parts := make([]string, 0, len(e.Failures))
	for _, f := range e.Failures {
		switch {
		case f.Volume != "":
			parts = append(parts, f.Volume+": "+f.text())
		case f.VG != "" && f.VG != all:
			parts = append(parts, all+": volume group "+f.VG+": "+f.text())
		default:
			parts = append(parts, all+": "+f.text())
		}
	}
	return "cannot " + purpose(e.Argv) + " " + strings.Join(parts, "; ")
}

// Unwrap returns the API error and the runner's error.
func (e *Error) Unwrap() []error {
	wire := api.NewError(e.Kind(), e.Error())
	for _, f := range e.Failures {
		if remedy := f.remedy(); remedy.Line != "" {
			wire.Remedies = api.RemediesIn(wire.Message, wire.Remedies, []api.Remedy{remedy})
		}
	}
	if e.cause == nil {
		return []error{wire}
	}
	return []error{wire, e.cause}
}

// Of returns the failure that applies to volume "vg/lv": its own, its VG's or a global one.
func (e *Error) Of(volume string) (Failure, bool) {
	vg, _, _ := strings.Cut(volume, "/")
	for _, f := range e.Failures {
		if f.Volume == volume {
			return f, true
		}
	}
	for _, f := range e.Failures {
		if f.Volume == "" && (f.VG == "" || f.VG == vg) {
			return f, true
		}
	}
	return Failure{}, false
}

// purpose returns a verb phrase for a command line, to be followed by its targets.
func purpose(argv []string) string {
	if len(argv) > 1 {
		switch argv[1] {
		case "-aey", "-ay":
			return "activate"
		case "-asy":
			return "activate (shared)"
		case "-an":
			return "deactivate"
		case "--lockstart":
			return "start the lockspace of"
		}
	}
	switch argv[0] {
	case "lvs", "vgs":
		return "read"
	case "lvcreate":
		return "create a volume in"
	case "lvremove":
		return "remove"
	case "lvextend", "lvreduce":
		return "resize"
	}
	return "run " + argv[0] + " on"
}

// targets lists the volumes or VGs on a command line.
func targets(argv []string) string {
	const most = 4
	var names []string
	for i := 1; i < len(argv); i++ {
		switch argv[i] {
		case "-o", "--reportformat", "--units", "--separator", "-L", "-n", "--addtag", "--deltag", "--setautoactivation", "--lockopt":
			i++
		default:
			if !strings.HasPrefix(argv[i], "-") {
				names = append(names, argv[i])
			}
		}
	}
	switch {
	case len(names) == 0:
		return "this host"
	case len(names) > most:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

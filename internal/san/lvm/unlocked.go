package lvm

import (
	"errors"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

// heldByOther begins LVM's reason for a lock that it has waited for in vain.
const heldByOther = "held by other host"

// Unlocked lists the VGs that a report has read without a lock, so that their data may be out of date.
type Unlocked struct {
	VGs []string
	// Contended are those among them whose lock another host has kept. For the others, the lockspace or lvmlockd is stopped.
	Contended []string
}

func readUnlocked(stderr string) (u Unlocked) {
	for line := range strings.Lines(stderr) {
		line = strings.TrimSpace(line)
		if vg, found := between(line, "Reading VG ", " without a lock."); found {
			u.VGs = appendNew(u.VGs, vg)
		}
		rest, aboutVG := strings.CutPrefix(line, "VG ")
		if vg, _, held := strings.Cut(rest, " lock skipped: "+heldByOther); aboutVG && held {
			u.Contended = appendNew(u.Contended, vg)
		}
	}
	return u
}

func (f Failure) contended() bool {
	return f.Kind == VGLockFailed && strings.HasPrefix(f.Reason, heldByOther)
}

// MayBeContended reports whether the lock of a VG can be the cause of an error of Classify. A command that waits for a
// program on its own host only times out. One that then survives SIGTERM waits for the storage instead.
func MayBeContended(err error) bool {
	if late, ok := errors.AsType[*run.TimeoutError](err); ok {
		select {
		case <-late.Done:
			return true
		default:
			return false
		}
	}
	reported, ok := errors.AsType[*Error](err)
	return ok && slices.ContainsFunc(reported.Failures, Failure.contended)
}

// WithHolder adds the description of the holder to an error for which MayBeContended is true.
func WithHolder(err error, holder string) error {
	reported, ok := errors.AsType[*Error](err)
	if !ok {
		return api.WrapError(api.KindOf(err), err.Error()+"; "+holder, err)
	}
	for i := range reported.Failures {
		reported.Failures[i].Holder = holder
	}
	return err
}

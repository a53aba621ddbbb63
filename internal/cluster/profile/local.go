package profile

import (
	"context"
	"errors"
	"slices"
	"time"

	"virtlvm/internal/base/dirstamp"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/libvirt/platform"
)

// maxAge is the time after which the sources are read again, although none of their paths has changed.
const maxAge = time.Minute

// Local has the sources of this host's profile.
type Local struct {
	Root string // of libvirt's directories; empty on a real host
	// Paths are the files and directories whose change can alter the result of Copies or BackupDirs.
	Paths []string
	// Definitions is libvirt's directory with GUEST.xml. It is optional.
	Definitions string
	Copies      func() ([]lookup.Copy, error)
	BackupDirs  func() ([]string, error)
	// The following functions do no I/O.
	Registered func() map[string]bool // by UUID
	Watchdog   func() Watchdog
	QEMU       func() platform.QEMU
}

// reading is what the files of a host have shown.
type reading struct {
	stamp   dirstamp.Paths
	expires time.Duration // uptime

	base    Profile                // without the parts that take no I/O
	defined []volume.ReportedGuest // including the registered guests
}

// read returns the previous reading while it is valid.
func (l Local) read(ctx context.Context, previous reading, now time.Duration) (_ reading, isNew bool) {
	paths := append([]string{l.Root + secretDir, l.Root + filterDir, l.Root + networkDir}, l.Paths...)
	stamp := dirstamp.OfPaths("", paths...)
	if stamp.Matches(previous.stamp) && now < previous.expires {
		return previous, false
	}

	next := reading{stamp: stamp, expires: now + maxAge, defined: []volume.ReportedGuest{}}
	inventory, errs := readInventory(l.Root)
	next.base = Profile{Version: model.DocProfile.Version, Inventory: inventory}

	var dirs []string
	dirs, errs[PartBackupDirs] = l.BackupDirs()
	next.base.BackupDirs = slices.Sorted(slices.Values(dirs)) // each backup changes their order

	copies, err := l.Copies()
	errs[PartGuests] = err
	for _, c := range copies {
		if c.Defined {
			next.defined = append(next.defined, reportOf(c))
		}
		if c.Saved {
			next.base.Saved = append(next.base.Saved, c.UUID)
		}
	}
	errs[PartSecrets] = errors.Join(errs[PartSecrets], l.markUsed(next.base.Secrets, copies))
	if err != nil { // the last known guests keep their volumes
		next.defined = previous.defined
		next.base.Saved = previous.base.Saved
	}

	for part, err := range errs {
		if err != nil {
			tolerate.Log(ctx, "read the "+string(part)+" for the profile of this host", err)
			next.base.Unread = append(next.base.Unread, part)
		}
	}
	slices.Sort(next.base.Unread)
	return next, true
}

// profile completes a reading.
func (l Local) profile(r reading) Profile {
	p := r.base
	p.Watchdog = l.Watchdog()
	p.QEMU = l.QEMU()
	registered := l.Registered()
	for _, guest := range r.defined {
		if !registered[guest.UUID] {
			p.Guests = append(p.Guests, guest)
		}
	}
	return p
}

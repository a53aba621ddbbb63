// Package vgread reads the committed metadata of VGs from their PVs, without running LVM and without a lock. It never writes.
//
// LVM writes each new text into a ring on every PV, and commits it by storing its offset, size and checksum in the header of
// the ring, one PV after the other. These committed slots identify a version.
//
// Steps:
//  1. Bind: pvs says which devices LVM accepts, and which VG each belongs to. Filters, the devices file and duplicates thus
//     remain LVM's decision. The answer is kept until Rebind, a change of LVM's configuration, an anomaly, or for ten minutes.
//  2. Read the label and headers of every PV of the VG. All areas in use must name the same text.
//  3. If that version is new, read the text and verify its checksum. It must have the name and the PVs that pvs reported, which
//     reveals a vgrename, vgextend or vgreduce on another host. Version ends here.
//  4. Read the VG's lease, which must have no exclusive owner, and then the headers again, which must be unchanged. One program
//     can commit several times, and lvcreate commits before it zeroes, but each owns the lease until it has finished.
//  5. Parse the volumes whose text has changed. Steps 4 and 5 succeed once for each version.
//
// The result is as fresh as that of lvs, which releases the lock before it prints: the version was current during the call,
// and no program was halfway through it. Whatever is unknown or unexpected yields no result, and the caller runs lvs.
// Verify compares the two sources, and turns the Reader off if they differ.
package vgread

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"virtlvm/internal/base/batch"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// Version identifies one committed state of a VG, together with the devices on which this host finds its PVs.
// It is empty if the headers identify none, as when a PV is missing or unreadable, or the metadata areas differ.
type Version string

// Metadata is one version of a VG, as lvs and vgs would report it. It is immutable.
type Metadata struct {
	Version Version
	VG      lvm.VG
	Volumes []model.Volume // the visible ones, sorted by name
	// Sequence is vg_seqno.
	Sequence int64
	// DataStarts has pe_start of each PV in bytes, by device.
	DataStarts map[string]int64
}

// ErrUnusual is in the chain of an error if only LVM can list this version of a VG.
var ErrUnusual = errors.New("only LVM can read this metadata")

// ErrBusy is in the chain of an error if a program was changing the VG during all attempts.
var ErrBusy = errors.New("a change is in progress")

// errStillBusy is ErrBusy for a version whose writer has been awaited in vain. It may hang, or its host may have failed.
var errStillBusy = fmt.Errorf("%w, and does not end", ErrBusy)

// ReadAt reads from a device, bypassing the page cache. device is the name that LVM reports, such as /dev/sdb.
type ReadAt func(ctx context.Context, device string, offset, length int64) ([]byte, error)

// Deps lists the dependencies of a Reader.
type Deps struct {
	LVM    *lvm.LVM
	Root   string // the prefix of all paths
	ReadAt ReadAt
	Uptime func() time.Duration
	// Resumed, if not nil, is called around each wait for another caller: a simulation schedules goroutines there.
	Resumed func(context.Context)
}

// Read waits for a program that changes the VG for busyWait, but only once for each version.
const (
	busyWait     = time.Second
	firstPause   = 5 * time.Millisecond
	longestPause = 50 * time.Millisecond
)

// Reader reads the VGs of one host. It is safe for concurrent use. No call joins a read that began before it.
type Reader struct {
	Deps
	disabled atomic.Pointer[string] // the reason
	turns    batch.Queue[struct{}]

	mu         sync.Mutex
	binding    *binding
	generation uint64             // counts the requests to bind again
	anomalies  map[string]noticed // by subject
	texts      map[string]*text   // the last that was read of each VG
}

// New returns a Reader.
func New(d Deps) *Reader {
	return &Reader{Deps: d, anomalies: map[string]noticed{}, texts: map[string]*text{}}
}

// Version reads the headers of every PV of a VG. It returns the empty version if they identify none, or if no such VG is known.
// It fails only if a read hangs, or ctx ends.
func (r *Reader) Version(ctx context.Context, vg string) (Version, error) {
	current, err := r.current(ctx, vg)
	if isInterruption(ctx, err) {
		return "", err
	}
	if err != nil {
		return "", nil //nolint:nilerr // LVM reports the fault
	}
	return current.version, nil
}

// Versions is Version for all VGs that LVM sees on this host, by name, including one that another host has just created.
// It fails with ErrUnusual if it cannot tell which VGs exist.
func (r *Reader) Versions(ctx context.Context) (versions map[string]Version, _ error) {
	err := r.withBinding(ctx, func(b *binding) error {
		if err := r.checkOutsiders(ctx, b); err != nil {
			return err
		}
		versions = map[string]Version{}
		for _, vg := range b.names() {
			current, err := r.inspect(ctx, b, vg)
			if _, isLasting := errors.AsType[*anomaly](err); isLasting {
				versions[vg] = ""
				continue
			}
			if err != nil {
				return err
			}
			versions[vg] = current.version
		}
		return nil
	})
	if isInterruption(ctx, err) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("cannot tell which volume groups exist: %w: %w", ErrUnusual, err)
	}
	return versions, nil
}

// Read returns a version of a VG that was current during the call, and that no program was halfway through changing.
func (r *Reader) Read(ctx context.Context, vg string) (*Metadata, error) {
	pause := firstPause
	deadline := time.Now().Add(busyWait)
	for {
		metadata, err := r.readOnce(ctx, vg, deadline)
		mayEndSoon := errors.Is(err, ErrBusy) && !errors.Is(err, errStillBusy) && time.Now().Before(deadline)
		if mayEndSoon {
			if !wait.Sleep(ctx, pause) {
				return nil, ctx.Err()
			}
			pause = min(2*pause, longestPause)
			continue
		}
		if errors.Is(err, ErrBusy) || isInterruption(ctx, err) {
			return nil, fmt.Errorf("cannot read the metadata of %s: %w", vg, err)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the metadata of %s: %w: %w", vg, ErrUnusual, err)
		}
		return metadata, nil
	}
}

func (r *Reader) readOnce(ctx context.Context, vg string, deadline time.Time) (*Metadata, error) {
	current, err := r.current(ctx, vg)
	if err != nil {
		return nil, err
	}
	if !current.isFinal.Load() {
		err := r.checkFinal(ctx, current)
		if errors.Is(err, ErrBusy) {
			current.awaitedUntil.CompareAndSwap(nil, &deadline)
			if time.Now().After(*current.awaitedUntil.Load()) {
				return nil, errStillBusy
			}
		}
		if err != nil {
			return nil, err
		}
		current.isFinal.Store(true)
	}
	return current.metadata()
}

// checkFinal verifies that there was a moment at which a version was current, and no program was changing the VG.
func (r *Reader) checkFinal(ctx context.Context, t *text) error {
	if t.outline.Text("lock_type") != model.LockSanlock {
		return errors.New("it has no sanlock lease")
	}
	isOwned, err := lease.MetadataIsOwned(t.vg, func(offset, length int64) ([]byte, error) {
		return r.read(ctx, "/dev/mapper/"+lvm.LeaseMapperName(t.vg), offset, length)
	})
	if err != nil {
		return err
	}
	if isOwned {
		return ErrBusy
	}
	again, err := r.readHeads(ctx, t.members)
	if err != nil {
		return err
	}
	if again.version(t.vg) != t.version {
		return ErrBusy
	}
	return nil
}

// Rebind makes the next call ask LVM again which devices it uses.
func (r *Reader) Rebind() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.generation++
}

// Disable turns the Reader off for good. Read and Versions then fail with ErrUnusual, and Version returns the empty version, so
// that nothing that was read before remains in use.
func (r *Reader) Disable(reason string) { r.disabled.CompareAndSwap(nil, &reason) }

// Disabled returns the reason of the first call of Disable, or "".
func (r *Reader) Disabled() (reason string) {
	if stored := r.disabled.Load(); stored != nil {
		return *stored
	}
	return ""
}

// inTurn calls do while no other caller does so for the same subject.
func (r *Reader) inTurn(ctx context.Context, subject string, do func() error) error {
	return r.turns.Do(ctx, r.Resumed, subject, struct{}{}, func(batch.Take[struct{}]) error { return do() })
}

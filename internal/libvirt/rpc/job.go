package rpc

import (
	"context"
	"math"
	"time"

	"github.com/digitalocean/go-libvirt"
)

// Job is a long-running libvirt operation on a guest, such as a migration.
type Job struct {
	Active                 bool
	Backup                 bool   // the operation is a backup
	Completed              bool   // it ended successfully
	Error                  string // why it failed, if libvirt reports that
	Total, Done, Remaining int64  // bytes: memory, and disks where they are copied
	// Speed is the transfer rate in bytes per second, or 0 if unknown.
	Speed int64
	// Empty is the memory, in bytes, that was found to be zero. It has left Remaining without adding to Done.
	Empty int64
	// Iteration counts how often QEMU has looked for dirty memory, starting at 0. That happens after each pass over the
	// memory, and since QEMU 9.2 also every 5 seconds if it may throttle the guest.
	Iteration int64
	// Downtime is the pause of a migration: QEMU's estimate while it runs, and the actual one afterwards.
	Downtime, Elapsed time.Duration
	Throttle          int64 // percentage of the time for which QEMU stops the guest's CPUs
}

// UnknownDowntime is the Downtime of a migration that QEMU cannot estimate, because nothing is being sent.
const UnknownDowntime = time.Duration(math.MaxInt64)

// JobStats returns the progress of a guest's job (virDomainGetJobStats).
func (v *Virt) JobStats(ctx context.Context, uuid string) (Job, error) {
	return ask(ctx, v, "query the progress of the guest's job", uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (Job, error) {
		kind, params, err := l.DomainGetJobStats(dom, 0)
		return jobOf(libvirt.DomainJobType(kind), params), err
	})
}

// CompletedJob returns the last job of a guest that has ended, and leaves the record for other clients. It returns the
// zero Job if there is no record, as after a restart of libvirtd.
func (v *Virt) CompletedJob(ctx context.Context, uuid string) (Job, error) {
	return ask(ctx, v, "read the result of the guest's last job", uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (Job, error) {
		kind, params, err := l.DomainGetJobStats(dom, libvirt.DomainJobStatsCompleted|libvirt.DomainJobStatsKeepCompleted)
		return jobOf(libvirt.DomainJobType(kind), params), err
	})
}

// NotRunning reports whether JobStats failed because the guest is shut off or no longer exists.
func NotRunning(err error) bool {
	return hasCode(err, libvirt.ErrNoDomain) || hasCode(err, libvirt.ErrOperationInvalid)
}

// parameters returns the integers and the strings among typed parameters.
func parameters(params []libvirt.TypedParam) (n map[string]int64, text map[string]string) {
	n, text = map[string]int64{}, map[string]string{}
	for _, p := range params {
		switch value := p.Value.I.(type) {
		case string:
			text[p.Field] = value
		case int32:
			n[p.Field] = int64(value)
		case uint32:
			n[p.Field] = int64(value)
		case int64:
			n[p.Field] = value
		case uint64:
			n[p.Field] = int64(value) //nolint:gosec // bytes of a guest fit
		}
	}
	return n, text
}

func jobOf(kind libvirt.DomainJobType, params []libvirt.TypedParam) Job {
	n, text := parameters(params)
	if n[libvirt.DomainJobDataTotal] == 0 { // a backup reports only disk statistics
		n[libvirt.DomainJobDataTotal], n[libvirt.DomainJobDataProcessed] = n[libvirt.DomainJobDiskTotal], n[libvirt.DomainJobDiskProcessed]
		n[libvirt.DomainJobDataRemaining] = n[libvirt.DomainJobDiskRemaining]
	}
	return Job{
		Active:    kind == libvirt.DomainJobBounded || kind == libvirt.DomainJobUnbounded,
		Backup:    n[libvirt.DomainJobOperationStr] == int64(libvirt.DomainJobOperationStrBackup),
		Completed: kind == libvirt.DomainJobCompleted, Error: text[libvirt.DomainJobErrmsg],
		Total: n[libvirt.DomainJobDataTotal], Done: n[libvirt.DomainJobDataProcessed], Remaining: n[libvirt.DomainJobDataRemaining],
		Speed:     n[libvirt.DomainJobMemoryBps] + n[libvirt.DomainJobDiskBps],
		Iteration: n[libvirt.DomainJobMemoryIteration], Throttle: n[libvirt.DomainJobAutoConvergeThrottle],
		Empty:    n[libvirt.DomainJobMemoryConstant] * n[libvirt.DomainJobMemoryPageSize],
		Downtime: downtimeOf(n[libvirt.DomainJobDowntime]), Elapsed: time.Duration(n[libvirt.DomainJobTimeElapsed]) * time.Millisecond,
	}
}

// downtimeOf converts milliseconds without an overflow. QEMU 11.1 reports the highest integer if it has no estimate.
func downtimeOf(milliseconds int64) time.Duration {
	if milliseconds < 0 || milliseconds > UnknownDowntime.Milliseconds() {
		return UnknownDowntime
	}
	return time.Duration(milliseconds) * time.Millisecond
}

// SetMaxDowntime sets the pause within which the current or next migration of a guest must be able to complete.
func (v *Virt) SetMaxDowntime(ctx context.Context, uuid string, d time.Duration) error {
	return tell(ctx, v, "set the downtime of the migration", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainMigrateSetMaxDowntime(dom, uint64(max(d.Milliseconds(), 1)), 0)
	})
}

// AbortJob cancels a guest's job, leaving the guest in its previous state.
func (v *Virt) AbortJob(ctx context.Context, uuid string) error {
	return tell(ctx, v, "abort the job of the guest", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainAbortJob(dom)
	})
}

// BeginBackup starts the backup that a <domainbackup> document describes. Its target must exist.
func (v *Virt) BeginBackup(ctx context.Context, uuid, doc string) error {
	return tell(ctx, v, "start the backup", uuid, func(l *libvirt.Libvirt, dom libvirt.Domain) error {
		return l.DomainBackupBegin(dom, doc, nil, libvirt.DomainBackupBeginReuseExternal)
	})
}

// State summarizes virDomainState.
type State struct {
	Running bool // its CPUs run
	Off     bool // it has no QEMU
}

// State returns the state of a guest.
func (v *Virt) State(ctx context.Context, uuid string) (State, error) {
	return ask(ctx, v, "query the state of the guest", uuid, readSockets, func(l *libvirt.Libvirt, dom libvirt.Domain) (State, error) {
		state, _, err := l.DomainGetState(dom, 0)
		return State{Running: state == int32(libvirt.DomainRunning), Off: state == int32(libvirt.DomainShutoff)}, err
	})
}

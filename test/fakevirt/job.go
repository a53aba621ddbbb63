package fakevirt

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Async jobs of a guest that migrates (libvirt's virDomainAsyncJob).
const (
	migrationIn  = "migration in"
	migrationOut = "migration out"
)

// Phases of those jobs (libvirt's qemuMigrationJobPhase).
const (
	phaseBegin     = "begin3"
	phasePerform   = "perform3"
	phasePerformed = "perform3_done"
	phaseConfirm   = "confirm3"
	phaseCancelled = "confirm3_cancelled"
	phasePrepare   = "prepare"
	phaseFinish    = "finish3"
	phasePostCopy  = "postcopy_failed"
)

// errBusy is libvirt's error for a command that times out waiting for another job.
var errBusy = errors.New("Timed out during operation: cannot acquire state change lock " + //nolint:staticcheck // libvirt's words
	"(held by monitor=remoteDispatchDomainMigratePrepare3Params)")

// jobOf returns the job element of a status file.
func jobOf(head string) string {
	_, rest, found := strings.Cut(head, "\n  <job ")
	if !found {
		return jobNone
	}
	if line, _, _ := strings.Cut(rest, "\n"); strings.HasSuffix(line, "/>") {
		return "<job " + line
	}
	job, _, _ := strings.Cut(rest, "</job>")
	return "<job " + job + "</job>"
}

// async returns the type and phase of a guest's asynchronous job, or empty strings.
func (s status) async() (kind, phase string) {
	var job struct {
		Async string `xml:"async,attr"`
		Phase string `xml:"phase,attr"`
	}
	if s.Job == jobNone || xml.Unmarshal([]byte(s.Job), &job) != nil {
		return "", ""
	}
	return job.Async, job.Phase
}

// destroying returns the job element of a guest that is destroyed, or whose QEMU exits, during another job.
func destroying(job string) string {
	if strings.Contains(job, "async='migration ") {
		return strings.Replace(job, "type='none'", "type='destroy'", 1)
	}
	return jobDestroy
}

// migrationJob returns the job element of a migration. On the source, it lists the disks.
func migrationJob(kind, phase string, flags uint, started time.Time, s status) string {
	attrs := fmt.Sprintf("<job type='none' async='%s'", kind)
	if phase != "" {
		attrs += fmt.Sprintf(" phase='%s'", phase)
	}
	attrs += fmt.Sprintf(" flags='0x%x' asyncStarted='%d'", flags, started.UnixMilli())
	disks := ""
	for _, d := range disksOf(s.Domain) {
		if d.Target != nil {
			disks += fmt.Sprintf("\n    <disk dev='%s' migrating='no'/>", escape(d.Target.Dev))
		}
	}
	if kind == migrationIn || disks == "" {
		return attrs + "/>"
	}
	return attrs + ">" + disks + "\n  </job>"
}

// An incoming guest has a job before it has a status file. Until then, the file NAME.in, which contains the PID of the
// migrating process, prevents a start. It is in the directory of the status files, so that a power failure removes it.
func (h *Host) arrivingPath(name string) string { return filepath.Join(h.o.RunDir, name+".in") }

func (h *Host) setArriving(name string) error {
	return writeFile(h.arrivingPath(name), []byte(strconv.Itoa(os.Getpid())))
}

func (h *Host) unsetArriving(name string) { _ = os.Remove(h.arrivingPath(name)) }

// arriving reports whether an incoming migration of the guest is in progress.
func (h *Host) arriving(name string) bool {
	data, err := os.ReadFile(h.arrivingPath(name))
	if err != nil {
		return false
	}
	pid, err := strconv.Atoi(string(data))
	return err == nil && !errors.Is(unix.Kill(pid, 0), unix.ESRCH)
}

// AbortJob is `virsh domjobabort` for a migration that this process drives. It takes effect after the current step.
func (h *Host) AbortJob(_ context.Context, uuid string) error {
	abort, found := h.migrations.Load(uuid)
	if !found {
		return errors.New("Requested operation is not valid: no job is active on the domain") //nolint:staticcheck // libvirt's words
	}
	abort.(context.CancelFunc)()
	return nil
}

var (
	errQuit  = errors.New("internal error: guest unexpectedly quit")
	errNoJob = errors.New("Requested operation is not valid: domain is not being migrated") //nolint:staticcheck // libvirt's words
)

// still rereads s, because a migrating guest may have been stopped, or its job abandoned, since the last read. The
// caller holds the guest's lock.
func (h *Host) still(ctx context.Context, s *status, kind string) error {
	if h.dead() {
		return ErrHostGone
	}
	if err := h.notice(ctx, s.Domain.Name); err != nil {
		return err
	}
	now, found, err := h.readStatus(s.Domain.Name)
	switch {
	case err != nil:
		return err
	case !found || now.PID != s.PID:
		return errQuit
	}
	if got, _ := now.async(); got != kind {
		return errNoJob
	}
	*s = now
	return nil
}

// recoverJob handles a migration after a restart of libvirtd, and returns false if the guest must be killed. A
// migration that lacks only the destination's confirmation loses its job and is otherwise unchanged: "third party needs
// to check what to do next" (qemuProcessRecoverMigration in libvirt).
func (h *Host) recoverJob(ctx context.Context, s *status) (keep bool) {
	kind, phase := s.async()
	postCopy := s.Reason == reasonPostCopy || s.Reason == reasonPostCopyFailed
	switch {
	case postCopy:
		s.Reason = reasonPostCopyFailed
		return true
	case kind == migrationIn && s.State != "running", kind == migrationOut && phase == phaseConfirm:
		return false
	case kind == migrationOut && (phase == phasePerform || phase == phaseCancelled):
		h.resumeSource(ctx, s)
	}
	s.Job = jobNone
	return true
}

// resumeSource restarts the CPUs of a source that the migration has paused. libvirt only logs a refusal.
func (h *Host) resumeSource(ctx context.Context, s *status) {
	if s.State != "paused" || s.Reason != "migration" || h.lockResume(ctx, s) != nil {
		return
	}
	h.transferred.Delete(s.PID)
	s.State = "running"
	s.Reason = "migration canceled"
}

// RunState is QMP's query-status, for the migrations that this process has driven. reason is libvirt's.
func (h *Host) RunState(name string) (state, reason string, err error) {
	s, found, err := h.readStatus(name)
	if err != nil || !found {
		return "", "", errors.Join(err, errQuit)
	}
	if _, complete := h.transferred.Load(s.PID); complete || strings.HasPrefix(s.Reason, reasonPostCopy) {
		return "postmigrate", s.Reason, nil
	}
	if s.State == "crashed" {
		return "guest-panicked", s.Reason, nil
	}
	return s.State, s.Reason, nil
}

// jobTime returns the start of a new job. Real jobs never share a millisecond, even if a simulated clock stands still.
func (h *Host) jobTime() time.Time {
	for {
		last := h.lastJob.Load()
		next := max(h.o.Now().UnixMilli(), last+1)
		if h.lastJob.CompareAndSwap(last, next) {
			return time.UnixMilli(next)
		}
	}
}

package browse

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfiles"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/backupstore"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/refuse"
)

const (
	jobPoll = 100 * time.Millisecond
	// exitPatience bounds the wait for a job that has lost its connection. One that hangs on a share ends later.
	exitPatience = 20 * time.Second
)

// session is an open backup. Its fields after turn belong to whoever has taken the token from there, and at first to Open.
type session struct {
	ports Ports
	id    string
	ended atomic.Pointer[api.Error] // the reason
	turn  chan struct{}

	info   api.FilesSession
	opened backups.Opened
	conn   net.Conn
	idle   *time.Timer
}

func (s *session) release() { s.turn <- struct{}{} }

func (s *session) jobID() string { return jobPrefix + s.id }

// start starts the job, and waits for its connection.
func (s *session) start(ctx context.Context, runDir, disk string) error {
	private, err := os.MkdirTemp(runDir, "files-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(private)
	socket := filepath.Join(private, "job")
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", socket)
	if err != nil {
		return err
	}
	defer listener.Close()

	browse := step.BrowseBackup{Socket: socket, Dir: s.opened.Repo.Path, ID: s.info.Backup, Disk: disk, Origin: s.opened.Origin}
	description := "virtlvm: read the files of backup " + s.info.Backup
	steps := []job.Step{{Argv: browse.Step()}}
	if err := s.ports.Jobs.Start(ctx, job.Job{ID: s.jobID(), Description: description, Steps: steps}); err != nil {
		return err
	}
	return s.accept(ctx, listener.(*net.UnixListener))
}

func (s *session) accept(ctx context.Context, listener *net.UnixListener) error {
	for wait.Sleep(ctx, jobPoll) {
		report, err := s.ports.Jobs.Status(ctx, s.jobID()) // first, because a job can connect, send an error and exit
		if err != nil {
			return err
		}
		if err := listener.SetDeadline(time.Now().Add(time.Second)); err != nil {
			return err
		}
		s.conn, err = listener.Accept()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		if report.State != job.Running {
			_, stderr, err := s.ports.Jobs.Output(s.jobID())
			tolerate.Log(ctx, "read the output of a job", err)
			return fmt.Errorf("its job has ended (%s): %s", report, run.LastLine(stderr))
		}
	}
	return interrupted()
}

// call makes a request. The appliance cannot be interrupted, so a cancellation ends the session.
func (s *session) call(ctx context.Context, request func(guestfiles.Client) error) error {
	if reason := s.ended.Load(); reason != nil {
		return reason
	}
	keep := context.AfterFunc(ctx, func() { s.conn.Close() })
	err := request(guestfiles.Client{Conn: s.conn})
	if !keep() {
		s.end(ctx, interrupted())
		return interrupted()
	}
	if err == nil {
		return nil
	}
	failure := s.describe(err)
	if _, hasEnded := errors.AsType[guestfiles.EndedError](err); hasEnded {
		s.end(ctx, failure)
		s.reportDamage(context.WithoutCancel(ctx))
	}
	return failure
}

func (s *session) describe(err error) *api.Error {
	return api.Errorf(api.KindOf(refuse.TimeoutAsRefusal(err)), "backup %s of %s: %v", s.info.Backup, s.info.Guest, err)
}

// end ends the job, unless that has been done.
func (s *session) end(ctx context.Context, reason *api.Error) {
	if !s.ended.CompareAndSwap(nil, reason) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), exitPatience)
	defer cancel()
	if s.conn != nil {
		s.conn.Close()
		tolerate.Log(ctx, "wait for the job of a closed backup", s.awaitExit(ctx))
	}
	if s.opened.Origin != nil {
		backupstore.RemoveOutline(ctx, s.opened.Repo.Path)
	}
}

func (s *session) awaitExit(ctx context.Context) error {
	for {
		report, err := s.ports.Jobs.Status(ctx, s.jobID())
		if err != nil || report.State != job.Running {
			return err
		}
		if !wait.Sleep(ctx, jobPoll) {
			return ctx.Err()
		}
	}
}

// reportDamage brings what the job has marked, if anything, to the status and the alarms.
func (s *session) reportDamage(ctx context.Context) {
	ctx = api.WithWarnings(ctx, func(w api.Warning) { s.ports.Log.Warn(w.Message, "backup", s.info.Backup) })
	if s.opened.Origin == nil {
		s.ports.Review(ctx, s.opened.Repo.Path)
		return
	}
	// No command has this key, so its hold on the record of the policies would count as abandoned.
	if leave, alone := s.ports.Commands().Adopt(ctx, s.jobID()); alone {
		defer leave()
	}
	s.ports.ReportOrigin(ctx, s.jobID(), *s.opened.Origin)
	s.ports.BackupsChanged()
}

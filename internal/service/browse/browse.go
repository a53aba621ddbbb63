// Package browse keeps the sessions in which clients read the files of backups.
//
// A session changes nothing, so it is no command and is not journalled. It has a job, which holds the shared lock of the backup
// directory, and which ends when its connection to the daemon does: at the client's request, after idleLimit, after a failure, or
// with the daemon. Passphrases pass only through that connection.
package browse

import (
	"context"
	"crypto/rand"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfiles"
	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/backups"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/refuse"
)

const (
	// idleLimit is short, because a session delays the prunes of its guest.
	idleLimit = 2 * time.Minute
	// maxSessions bounds the memory that appliances take from a host's guests.
	maxSessions = 4
	jobPrefix   = "files."
)

// Jobs runs the programs that read the backups.
type Jobs interface {
	Start(context.Context, job.Job) error
	Status(ctx context.Context, id string) (job.Report, error)
	Output(id string) (stdout, stderr string, err error)
}

// Ports are what a session needs of its host.
type Ports struct {
	Jobs     Jobs
	Commands func() *command.Manager
	Log      *slog.Logger

	// The next three are the functions of package backups.
	Open         func(context.Context, backups.Request) (backups.Opened, error)
	Review       func(ctx context.Context, path string)
	ReportOrigin func(ctx context.Context, key string, origin offsite.Origin)

	// BackupsChanged makes this host read the policies and their results again.
	BackupsChanged func()
}

// Sessions are those of one host.
type Sessions struct {
	Ports func() Ports
	// RunDir takes the socket to which a new job connects.
	RunDir string

	mu   sync.Mutex
	byID map[string]*session // one that has failed stays until it is closed or idle, to tell why
}

// Open answers api.RouteFilesOpen.
func (all *Sessions) Open(ctx context.Context, q api.FilesOpenRequest) (api.FilesSession, error) {
	if q.Guest == "" {
		return api.FilesSession{}, refuse.BadRequest("specify a guest")
	}
	if slices.ContainsFunc(q.Keys, func(key string) bool { return key == "" || strings.Contains(key, "\x00") }) {
		return api.FilesSession{}, refuse.BadRequest("a passphrase is empty or contains a NUL byte; specify one that can be typed")
	}
	s := &session{ports: all.Ports(), id: rand.Text(), turn: make(chan struct{}, 1)}
	if err := all.add(s); err != nil {
		return api.FilesSession{}, err
	}
	if err := all.open(ctx, s, q); err != nil {
		all.remove(ctx, s)
		return api.FilesSession{}, err
	}
	all.publish(ctx, s)
	return s.info, nil
}

// publish lets a new session take requests.
func (all *Sessions) publish(ctx context.Context, s *session) {
	s.idle = time.AfterFunc(idleLimit, func() { all.expire(context.WithoutCancel(ctx), s) })
	s.release()
}

func (all *Sessions) open(ctx context.Context, s *session, q api.FilesOpenRequest) (err error) {
	var warning sync.Mutex
	selecting := api.WithWarnings(ctx, func(w api.Warning) {
		warning.Lock()
		defer warning.Unlock()
		s.info.Warnings = append(s.info.Warnings, w.Message)
	})
	selection := backups.Request{
		Guest: q.Guest, Dir: q.Dir, Backup: q.Backup, FromRemote: q.FromRemote, Disk: q.Disk, AllowDamaged: q.AllowDamaged,
	}
	if s.opened, err = s.ports.Open(selecting, selection); err != nil {
		return err
	}
	s.info.Session = s.id
	s.info.Guest = s.opened.Backup.Guest
	s.info.Backup = s.opened.Backup.ID
	s.info.Created = s.opened.Backup.Created
	if len(s.opened.Backup.Chains) == 0 {
		return refuse.BadRequest("backup %s contains no disk; select another one from %s",
			s.info.Backup, api.Advise("virtlvm backup list"))
	}
	if err := s.start(ctx, all.RunDir, q.Disk); err != nil {
		return s.describe(err)
	}
	return s.call(ctx, func(c guestfiles.Client) (err error) {
		s.info.Filesystems, err = c.Open(q.Keys)
		return err
	})
}

// List answers api.RouteFilesList.
func (all *Sessions) List(ctx context.Context, q api.FilesListRequest) (listing api.FileListing, _ error) {
	info, err := all.use(ctx, q.Session, func(c guestfiles.Client) (err error) {
		listing, err = c.List(q)
		return err
	})
	listing.Backup = info.Backup
	return listing, err
}

// Extract answers api.RouteFilesExtract. A failure after the first byte ends the session, so that Check reports it.
func (all *Sessions) Extract(ctx context.Context, q api.FilesExtractRequest, to io.Writer) error {
	_, err := all.use(ctx, q.Session, func(c guestfiles.Client) error { return c.Extract(q, to) })
	return err
}

// Check answers api.RouteFilesCheck.
func (all *Sessions) Check(ctx context.Context, q api.FilesSessionRequest) (api.FilesSession, error) {
	return all.use(ctx, q.Session, func(guestfiles.Client) error { return nil })
}

// Close answers api.RouteFilesClose.
func (all *Sessions) Close(ctx context.Context, q api.FilesSessionRequest) (api.FilesSession, error) {
	s, err := all.acquire(ctx, q.Session)
	if err != nil {
		return api.FilesSession{}, err
	}
	defer s.release()
	all.remove(ctx, s)
	return s.info, nil
}

// Abandoned reports whether a job is that of a session which no longer exists.
func (all *Sessions) Abandoned(job string) bool {
	id, isSession := strings.CutPrefix(job, jobPrefix)
	return isSession && all.find(id) == nil
}

func (all *Sessions) use(ctx context.Context, id string, request func(guestfiles.Client) error) (api.FilesSession, error) {
	s, err := all.acquire(ctx, id)
	if err != nil {
		return api.FilesSession{}, err
	}
	defer s.release()
	defer s.idle.Reset(idleLimit)
	return s.info, s.call(ctx, request)
}

// acquire waits for the other requests of a session.
func (all *Sessions) acquire(ctx context.Context, id string) (*session, error) {
	s := all.find(id)
	if s == nil {
		return nil, closed()
	}
	select {
	case <-s.turn:
		s.idle.Stop()
		return s, nil
	case <-ctx.Done():
		return nil, interrupted()
	}
}

func (all *Sessions) expire(ctx context.Context, s *session) {
	select {
	case <-s.turn:
		all.remove(ctx, s)
		s.release()
	default: // a request has just come
	}
}

func (all *Sessions) find(id string) *session {
	all.mu.Lock()
	defer all.mu.Unlock()
	return all.byID[id]
}

func (all *Sessions) add(s *session) error {
	all.mu.Lock()
	defer all.mu.Unlock()
	running := 0
	for _, other := range all.byID {
		if other.ended.Load() == nil {
			running++
		}
	}
	if running >= maxSessions {
		return api.Errorf(api.KindBusy, "%d backups are already open on this host; try again later, or on another host", running)
	}
	if all.byID == nil {
		all.byID = map[string]*session{}
	}
	all.byID[s.id] = s
	return nil
}

func (all *Sessions) remove(ctx context.Context, s *session) {
	s.end(ctx, closed())
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.byID, s.id)
}

func closed() *api.Error {
	return api.NewError(api.KindNotFound, "the backup is no longer open; open it again")
}

func interrupted() *api.Error {
	return api.NewError(api.KindUnreachable, "the request was cancelled, or virtlvmd is stopping; repeat the command")
}

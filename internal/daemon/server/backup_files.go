package server

import (
	"context"
	"io"
	"net/http"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
)

// downloadTimeout is how long a client may pause a download, as a pager does.
const downloadTimeout = 10 * time.Minute

// BackupFiles is browse.Sessions.
type BackupFiles interface {
	Open(context.Context, api.FilesOpenRequest) (api.FilesSession, error)
	List(context.Context, api.FilesListRequest) (api.FileListing, error)
	Extract(context.Context, api.FilesExtractRequest, io.Writer) error
	Check(context.Context, api.FilesSessionRequest) (api.FilesSession, error)
	Close(context.Context, api.FilesSessionRequest) (api.FilesSession, error)
}

func (s *Server) backupFileRoutes() []route {
	return []route{
		{"POST " + api.RouteFilesOpen, AccessRoot, filesHandler(s, BackupFiles.Open)},
		{"POST " + api.RouteFilesList, AccessRoot, filesHandler(s, BackupFiles.List)},
		{"POST " + api.RouteFilesExtract, AccessRoot, s.extractFiles},
		{"POST " + api.RouteFilesCheck, AccessRoot, filesHandler(s, BackupFiles.Check)},
		{"POST " + api.RouteFilesClose, AccessRoot, filesHandler(s, BackupFiles.Close)},
	}
}

func filesHandler[Q, A any](s *Server, method func(BackupFiles, context.Context, Q) (A, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var q Q
		if err := decode(r, 32<<10, &q); err != nil {
			return nil, err
		}
		ctx, cancel := s.untilShutdown(r.Context())
		defer cancel()
		return method(s.BackupFiles, command.WithCause(ctx, callerOf(ctx).String()), q)
	}
}

// extractFiles breaks the connection after a failure in the body, which then lacks its last chunk.
func (s *Server) extractFiles(r *http.Request) (any, error) {
	var q api.FilesExtractRequest
	if err := decode(r, 1<<20, &q); err != nil {
		return nil, err
	}
	return stream(func(w http.ResponseWriter) {
		ctx, cancel := s.untilShutdown(r.Context())
		defer cancel()
		body := &download{to: w, control: http.NewResponseController(w)}
		stop := context.AfterFunc(ctx, func() { body.allow(closeDelay) })
		defer stop()

		w.Header().Set("Content-Type", "application/octet-stream")
		err := s.BackupFiles.Extract(ctx, q, body)
		switch {
		case err == nil:
			body.allow(downloadTimeout)
		case body.hasBegun:
			panic(http.ErrAbortHandler)
		default:
			s.respond(w, r, nil, err)
		}
	}), nil
}

type download struct {
	to       io.Writer
	control  *http.ResponseController
	hasBegun bool
}

func (d *download) allow(limit time.Duration) {
	_ = d.control.SetWriteDeadline(time.Now().Add(limit)) // a closed connection fails the write
}

func (d *download) Write(data []byte) (int, error) {
	d.hasBegun = true
	d.allow(downloadTimeout)
	n, err := d.to.Write(data)
	if err != nil {
		return n, err
	}
	return n, d.control.Flush()
}

// untilShutdown keeps a long request from delaying a restart of the daemon.
func (s *Server) untilShutdown(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-s.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

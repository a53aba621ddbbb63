package server

import (
	"io"
	"net/http"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/duplex"
	"virtlvm/internal/command"
)

const maxConsoleRequest = 4 << 10

// console turns the connection into a guest's console.
func (s *Server) console(r *http.Request) (any, error) {
	var q api.ConsoleRequest
	if err := decode(r, maxConsoleRequest, &q); err != nil {
		return nil, err
	}
	return s.openConsole(r.WithContext(command.AsDaemon(r.Context())), q)
}

func (s *Server) openConsole(r *http.Request, q api.ConsoleRequest) (stream, error) {
	if q.Guest == "" || !strings.EqualFold(r.Header.Get("Upgrade"), api.ConsoleProtocol) {
		return nil, badRequest("specify a guest, and the header 'Upgrade: %s'", api.ConsoleProtocol)
	}
	guest, err := s.Console(r.Context(), q)
	if err != nil {
		return nil, err
	}
	s.Log.Info("opened a console", "guest", q.Guest, "vnc", q.VNC, "caller", callerOf(r.Context()))
	return func(w http.ResponseWriter) {
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			_ = guest.Close()
			return
		}
		//nolint:errcheck // the copy notices a failure
		_, _ = io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+api.ConsoleProtocol+"\r\n\r\n")
		duplex.Join(s.stopping, duplex.Stream{Reader: buffered, WriteCloser: conn}, guest)
	}, nil
}

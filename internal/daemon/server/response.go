package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"virtlvm/internal/api"
)

// Handler results that are not sent as JSON with status 200.
type (
	accepted api.Command               // a command that continues in the background
	stream   func(http.ResponseWriter) // writes its own response
	document struct {
		contentType string
		body        []byte
	}
)

// respond sends a handler's result or error. Except for a stream, the client can read the whole
// response before the handler returns.
func (s *Server) respond(w http.ResponseWriter, r *http.Request, result any, err error) {
	status := http.StatusOK
	if err != nil {
		var typed *api.Error
		if !errors.As(err, &typed) {
			typed = api.NewError(api.KindInternal, err.Error())
			s.Log.Error("request failed", "method", r.Method, "path", r.URL.Path, "err", err)
		}
		if typed.Kind == api.KindBusy {
			w.Header().Set("Retry-After", "1")
		}
		status, result = typed.Kind.HTTPStatus(), typed
	}
	switch v := result.(type) {
	case stream:
		v(w)
	case document:
		s.sendDocument(w, status, v)
	case accepted:
		w.Header().Set("Location", fmt.Sprintf("%s/%d", api.RouteCommands, v.ID))
		s.sendJSON(w, http.StatusAccepted, v)
	default:
		s.sendJSON(w, status, v)
	}
}

func (s *Server) sendJSON(w http.ResponseWriter, status int, value any) {
	body, err := json.Marshal(value)
	if err != nil {
		s.sendJSON(w, http.StatusInternalServerError, api.NewError(api.KindInternal, "cannot encode the response: "+err.Error()))
		return
	}
	s.sendDocument(w, status, document{"application/json", append(body, '\n')})
}

func (s *Server) sendDocument(w http.ResponseWriter, status int, d document) {
	w.Header().Set("Content-Type", d.contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(d.body)))
	w.WriteHeader(status)
	if err := write(w, d.body); err != nil {
		s.Log.Debug("cannot send a response", "err", err)
	}
}

// write delivers data within writeTimeout.
func write(w http.ResponseWriter, data []byte) error {
	out := http.NewResponseController(w)
	_ = out.SetWriteDeadline(time.Now().Add(writeTimeout)) // a closed connection fails below
	if _, err := w.Write(data); err != nil {
		return err
	}
	return out.Flush()
}

// refuse sends an error on a connection that is about to be closed without reading a request.
func refuse(conn net.Conn, why error) {
	kind := api.KindOf(why)
	body, err := json.Marshal(api.NewError(kind, why.Error()))
	if err != nil {
		return
	}
	resp := http.Response{
		StatusCode: kind.HTTPStatus(), ProtoMajor: 1, ProtoMinor: 1, Close: true, Header: http.Header{"Content-Type": {"application/json"}},
		ContentLength: int64(len(body)), Body: io.NopCloser(bytes.NewReader(body)),
	}
	_ = conn.SetWriteDeadline(time.Now().Add(closeDelay))
	_ = resp.Write(conn) //nolint:errcheck // the client may have left
}

func badRequest(format string, args ...any) error {
	return api.Errorf(api.KindBadRequest, format, args...)
}

package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"regexp"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/version"
	"virtlvm/internal/peer/relay"
)

// maxAnswer limits a response as a request is limited. Those that describe every guest of a host take about 1 KiB for each.
const maxAnswer = api.MaxPeerRequest

// RemoteError is an error returned by a remote daemon, with its original kind.
type RemoteError struct {
	Peer string
	Err  *api.Error
}

// Error is the other host's message after its name.
func (e *RemoteError) Error() string { return e.Peer + ": " + e.Err.Message }

// Answered marks the error as coming from a reachable host.
func (e *RemoteError) Answered() {}

// Unwrap returns the answer.
func (e *RemoteError) Unwrap() error { return e.Err }

// Do sends in as JSON to the daemon on the named host and decodes the response into out. Either may be
// nil. If ctx has no deadline, call_timeout applies.
//
// A request is retried once, on a new connection, only if it was certainly not sent. The package
// comment lists the error kinds.
func (p *Peers) Do(ctx context.Context, name, method, path string, in, out any) (err error) {
	began := time.Now()
	defer func() { p.observe(name, began, err) }()
	l, err := p.link(name)
	if err != nil {
		return err
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.Config().CallTimeout)
		defer cancel()
	}
	defer l.rest()
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return api.Errorf(api.KindInternal, "cannot create the request to %s: %v", name, err)
		}
	}
	answer, err := l.send(ctx, method, path, body)
	if err != nil {
		return l.explain(ctx, method, err)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(answer, out); err != nil {
		return l.odd(method, fmt.Sprintf("invalid response to %s", path))
	}
	return nil
}

// errUnsent marks a request that the other host has surely not received.
var errUnsent = errors.New("not sent")

// oddError is an unusable response.
type oddError struct{ what string }

func (e *oddError) Error() string { return e.what }

// send is once, repeated if the request was certainly not sent.
func (l *link) send(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	answer, err := l.once(ctx, method, path, body)
	if errors.Is(err, errUnsent) && ctx.Err() == nil {
		// The other idle connections may also be dead.
		l.transport.CloseIdleConnections()
		return l.once(ctx, method, path, body)
	}
	return answer, err
}

// once makes one attempt. The error is errUnsent, *api.Error, *RemoteError, *oddError, or an I/O error
// after the request was sent.
func (l *link) once(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	var conn *countedConn
	var mark int64
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if c, ok := info.Conn.(*countedConn); ok {
			conn, mark = c, c.mark()
		}
	}}
	var content io.Reader
	if body != nil {
		// Hide the reader's type, so that the transport cannot replay the request.
		content = io.NopCloser(bytes.NewReader(body))
	}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), method, "http://virtlvmd"+path, content)
	if err != nil {
		return nil, api.Errorf(api.KindInternal, "cannot create the request to %s: %v", l.name, err)
	}
	req.ContentLength = int64(len(body))
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set(api.HeaderRelease, version.Version)
	resp, err := l.transport.RoundTrip(req)
	if err != nil {
		var typed *api.Error
		switch {
		case errors.As(err, &typed): // no connection
			return nil, err
		case conn == nil || conn.seal(mark):
			return nil, fmt.Errorf("%w: %w", errUnsent, err)
		}
		return nil, err
	}
	defer resp.Body.Close()
	tooLarge := &oddError{fmt.Sprintf("the response is larger than %d MiB", maxAnswer>>20)}
	if resp.ContentLength > maxAnswer {
		return nil, tooLarge
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("incomplete response: %w", err)
	case len(data) > maxAnswer:
		return nil, tooLarge
	case resp.StatusCode/100 != 2:
		return nil, l.refusal(resp.StatusCode, data)
	}
	return data, nil
}

// refusal turns an answer that is not 2xx into the error it carries.
func (w where) refusal(status int, data []byte) error {
	var e api.Error
	if json.Unmarshal(data, &e) != nil || e.Kind == "" || e.Message == "" {
		return &oddError{fmt.Sprintf("HTTP status %d without an error message", status)}
	}
	if !kindForm.MatchString(string(e.Kind)) {
		e.Kind = api.KindInternal
	}
	e.Message = tidy(e.Message)
	if u := e.Usage; u != nil {
		u.State, u.Advice = tidy(u.State), tidy(u.Advice)
	}
	return &RemoteError{Peer: w.name, Err: &e}
}

// kindForm matches any well-formed error kind, including those of newer hosts.
var kindForm = regexp.MustCompile(`^[a-z_]{1,32}$`)

// tidy converts remote text to one line of limited length.
func tidy(s string) string { return relay.Printable(s, 1000) }

// explain converts err to a one-line message for the administrator.
func (l *link) explain(ctx context.Context, method string, err error) error {
	var typed *api.Error
	var odd *oddError
	switch {
	case errors.As(err, &typed):
		return err
	case errors.As(err, &odd):
		return l.odd(method, odd.what)
	}
	why := "the connection was lost"
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		why = "timed out waiting for a response"
	case ctx.Err() != nil:
		why = "the request was cancelled"
	case strings.Contains(err.Error(), "malformed HTTP"):
		why = "the remote service is not virtlvmd"
	}
	advice := api.Textf("run %s", api.Advise("virtlvm peer test %s", l.name))
	failure := l.lost(method, why+"; "+advice.Message, err)
	if errors.Is(err, errUnsent) {
		failure = l.unreachableWith(why, advice.Message, err)
	}
	failure.Remedies = advice.Remedies
	return failure
}

// odd reports an unusable response.
func (l *link) odd(method, what string) error {
	return l.lost(method, what+"; compare 'virtlvm version' on both hosts", nil)
}

// lost reports a request that was sent but has no response. A GET can be retried; any other request may
// have taken effect.
func (l *link) lost(method, why string, cause error) *api.Error {
	if method == http.MethodGet {
		return api.WrapError(api.KindUnreachable, fmt.Sprintf("cannot query %s: %s", l.name, why), cause)
	}
	return api.WrapError(api.KindUnknown, fmt.Sprintf("the outcome of the request to %s is unknown: %s", l.name, why), cause)
}

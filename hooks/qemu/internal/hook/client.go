package hook

import (
	"bufio"
	"encoding/json"
	"fmt"
	"time"

	"virtlvm/internal/api"
)

// answerError is an HTTP error response.
type answerError struct {
	status  int    // HTTP status
	message string // from virtlvmd; may be empty
}

func (e *answerError) Error() string {
	if e.message != "" {
		return e.message
	}
	return fmt.Sprintf("virtlvmd returned HTTP status %d", e.status)
}

// garbageError is a 2xx response that cannot be decoded.
type garbageError struct{ err error }

func (e *garbageError) Error() string {
	return fmt.Sprintf("virtlvmd sent an invalid response (%v)", e.err)
}

// supervision asks virtlvmd for heartbeats; the zero value does not. See api.HeaderHookTimeout.
type supervision struct {
	timeout   time.Duration // without progress
	heartbeat func()
}

// post sends the call and returns the verdict. The error is *answerError, *garbageError, *dialError or
// an I/O error. It can block indefinitely; see run.cut.
//
// It implements HTTP/1.0 directly because net/http and TLS would double the size of the binary, and
// libvirt waits for the hook to start at every lifecycle event.
func post(socket string, call api.HookCall, wait supervision) (api.HookVerdict, error) {
	var verdict api.HookVerdict
	req, err := request(call, wait.timeout)
	if err != nil {
		return verdict, err
	}
	status, data, err := exchange(socket, req, wait.heartbeat)
	if err != nil {
		return verdict, err
	}
	if status/100 != 2 {
		e := &answerError{status: status}
		var body api.Error
		if json.Unmarshal(data, &body) == nil {
			e.message = body.Message
		}
		return verdict, e
	}
	if err := json.Unmarshal(data, &verdict); err != nil {
		return api.HookVerdict{}, &garbageError{err}
	}
	return verdict, nil
}

// request encodes the call as an HTTP request. A positive timeout asks for heartbeats.
func request(call api.HookCall, timeout time.Duration) ([]byte, error) {
	body, err := json.Marshal(call)
	if err != nil {
		return nil, err
	}
	req := fmt.Appendf(nil, "POST %s HTTP/1.0\r\nHost: virtlvmd\r\nContent-Type: application/json\r\nContent-Length: %d\r\n", api.RouteHook, len(body))
	if millis := timeout.Milliseconds(); millis > 0 {
		req = fmt.Appendf(req, "%s: %d\r\n", api.HeaderHookTimeout, millis)
	}
	return append(append(req, "\r\n"...), body...), nil
}

// exchange sends one request and reads the whole answer.
func exchange(socket string, request []byte, heartbeat func()) (status int, answer []byte, err error) {
	conn, err := dial(socket)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = conn.Close() }()
	_, writeErr := conn.Write(request)
	// A server that rejects a request early may still have sent an error response.
	status, answer, err = readFinalAnswer(bufio.NewReader(conn), heartbeat)
	if err != nil && writeErr != nil {
		err = writeErr
	}
	return status, answer, err
}

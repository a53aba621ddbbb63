package server

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/limit"
)

// isStrict reports whether unknown input is an error. A client's request must be understood in full,
// because an ignored "plan":true turns a dry run into a deletion. Peers and the hook can be
// newer than this daemon during an upgrade, so their additions are ignored.
func isStrict(r *http.Request) bool {
	return callerOf(r.Context()).peer == nil && r.URL.Path != api.RouteHook
}

// decode reads the JSON body of a request.
func decode(r *http.Request, maxBytes int64, into any) error {
	strict := isStrict(r)
	var body io.Reader = http.MaxBytesReader(nil, r.Body, maxBytes)
	if strict { // peers and the hook are root, and describe a thousand guests at once
		body = limit.JSONReader(body)
	}
	dec := json.NewDecoder(body)
	if strict {
		dec.DisallowUnknownFields()
	}
	err := dec.Decode(into)
	if err == nil && strict {
		if _, rest := dec.Token(); !errors.Is(rest, io.EOF) {
			err = errors.New("unexpected data after the JSON object")
		}
	}
	var tooBig *http.MaxBytesError
	switch {
	case errors.As(err, &tooBig):
		return badRequest("the request is larger than %d bytes", maxBytes)
	case errors.As(err, new(*limit.Error)):
		return badRequest("the request %v; nothing was changed", err)
	case errors.Is(err, io.EOF):
		return badRequest("cannot read the request: the body is empty; send a JSON object")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return badRequest("timed out waiting for the request body; nothing was changed")
	case err != nil:
		return badRequest("cannot read the request: %v; nothing was changed", err)
	}
	return nil
}

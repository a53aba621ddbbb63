package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"virtlvm/internal/api"
)

// decode reads the JSON body of a request. A client's request must be understood in full,
// because an ignored "plan":true turns a dry run into a deletion. Peers and the hook can be
// newer than this daemon during an upgrade, so their additions are ignored.
func decode(r *http.Request, limit int64, into any) error {
	strict := callerOf(r.Context()).peer == nil && r.URL.Path != api.RouteHook
	if strict && r.URL.RawQuery != "" {
		return api.NewError(api.KindBadRequest, fmt.Sprintf("%s %s takes no query parameters, but the request has %q; nothing was changed", r.Method, r.URL.Path, r.URL.RawQuery))
	}
	dec := json.NewDecoder(http.MaxBytesReader(nil, r.Body, limit))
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
		return api.NewError(api.KindBadRequest, fmt.Sprintf("the request is larger than %d bytes", limit))
	case err != nil:
		return api.NewError(api.KindBadRequest, fmt.Sprintf("cannot read the request: %v; nothing was changed", err))
	}
	return nil
}

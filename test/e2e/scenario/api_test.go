//go:build e2e

package scenario

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/e2e/cluster"
)

// request calls the API, with POST unless body is nil. It returns the message of a refusal.
func (e *env) request(h *cluster.Host, route string, body, answer any) error {
	command := "curl -sS --fail-with-body --unix-socket " + api.SocketPath + " " + cluster.Quote("http://localhost"+route)
	if body != nil {
		doc, err := json.Marshal(body)
		require.NoError(e, err)
		command += " --json " + cluster.Quote(string(doc))
	}
	r, err := h.Run(e.ctx, command)
	require.NoError(e, err)
	const httpError = 22
	if r.Exit == httpError {
		return errors.New(strings.TrimSpace(r.Stdout))
	}
	require.NoError(e, json.Unmarshal([]byte(r.Stdout), answer), r.Output())
	return nil
}

// submit submits a command and waits for its end. A refusal is returned as Command.Error.
func (e *env) submit(h *cluster.Host, kind string, args any) (c api.Command) {
	doc, err := json.Marshal(args)
	require.NoError(e, err)
	if err := e.request(h, api.RouteCommands, api.CommandRequest{Kind: kind, Args: doc}, &c); err != nil {
		return api.Command{Error: err.Error()}
	}
	route := fmt.Sprintf("%s/%d?wait=300", api.RouteCommands, c.ID)
	c = api.Command{}
	require.NoError(e, e.request(h, route, nil, &c))
	return c
}

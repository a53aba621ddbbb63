package server

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command"
)

// Delegation knows the grants, and what they allow.
type Delegation interface {
	Grants(context.Context) ([]api.Grant, error)
	GrantsOf(ctx context.Context, gids []uint32) ([]api.Grant, error)
	Guests(context.Context, []api.Grant) ([]api.GuestAccess, error)
	AdmitCommand(ctx context.Context, grants []api.Grant, kind string, args json.RawMessage) (api.Delegate, error)
	AdmitConsole(ctx context.Context, grants []api.Grant, guest string) (api.Delegate, error)

	Commands(context.Context, []api.GuestAccess, api.CommandFilter) ([]api.Command, error)
	Command(ctx context.Context, guests []api.GuestAccess, id int64, fresh bool) (api.Command, error)
	Events(ctx context.Context, guests []api.GuestAccess, after int64, limit int) ([]api.Event, error)
	AuditLog(context.Context, []api.GuestAccess, api.AuditFilter) (api.AuditLog, error)
	Log(context.Context, []api.GuestAccess, api.LogFilter) (api.Log, error)
}

// delegateRoutes has the routes that a grant opens on the read-only socket, with the handlers that take the place of the usual
// ones. On any other route, a delegate is like every user.
func (s *Server) delegateRoutes() map[string]func(*http.Request) (any, error) {
	return map[string]func(*http.Request) (any, error){
		"POST " + api.RouteCommands:      s.runDelegated,
		"POST " + api.RouteCommandPlan:   s.planDelegated,
		"POST " + api.RouteCommandCancel: s.cancelDelegated,
		"POST " + api.RouteGuestConsole:  s.delegatedConsole,
		"GET " + api.RouteCommands:       s.delegatedCommands,
		"GET " + api.RouteCommand:        s.delegatedCommand,
		"GET " + api.RouteEvents:         s.delegatedEvents,
		"GET " + api.RouteAudit:          s.delegatedAuditLog,
		"GET " + api.RouteLog:            s.delegatedLog,
	}
}

// asDelegate gives a request that the access table has refused a second chance. It returns the request with its caller's grants, and
// its handler; or else a refusal.
func (s *Server) asDelegate(r *http.Request, refusal error) (*http.Request, func(*http.Request) (any, error), error) {
	c := callerOf(r.Context())
	handle := s.delegateRoutes()[r.Pattern]
	if handle == nil || s.Delegation == nil || !c.mayBeDelegate() {
		return r, nil, refusal
	}
	if r.URL.Query().Has("host") { // the other host would answer as it does to a member
		return r, nil, refusal
	}
	if s.followsOwnCommand(r) {
		return r, s.command, nil
	}

	var err error
	read := func() { c.grants, err = s.Delegation.GrantsOf(view.New(r.Context()), c.groups) }
	if err := c.limits.queries.run(r.Context(), c.uid, read, func() {}); err != nil {
		return r, nil, err
	}
	if err != nil {
		return r, nil, api.Errorf(api.KindForbidden, "permission denied: %v", err)
	}
	if len(c.grants) == 0 && r.Method == http.MethodPost {
		return r, nil, api.NewError(api.KindForbidden, "permission denied: none of the groups of this login has a grant; "+
			"run as root or as a member of the group virtlvm, or ask root for a grant")
	}
	if len(c.grants) == 0 {
		return r, nil, refusal
	}
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, c)), handle, nil
}

// mayBeDelegate reports whether the caller is a user of this host who has no rights but those of grants.
func (c caller) mayBeDelegate() bool { return c.known && c.peer == nil && !c.readsHistory() }

// followsOwnCommand reports whether a delegate asks for a command that it has submitted. That happens every second, and also
// needs an answer after a revocation, so it reads no grants.
func (s *Server) followsOwnCommand(r *http.Request) bool {
	id, err := commandID(r)
	if r.Pattern != "GET "+api.RouteCommand || err != nil {
		return false
	}
	submitted, err := s.Commands.View(r.Context(), id, false)
	return err == nil && command.IsFromDelegate(submitted.Cause, callerOf(r.Context()).uid)
}

// ownGuests returns the guests of the delegate who makes a request.
func (s *Server) ownGuests(r *http.Request) ([]api.GuestAccess, error) {
	return s.Delegation.Guests(view.New(r.Context()), callerOf(r.Context()).grants)
}

// delegatedCause returns the cause of a delegate's command, or refuses it.
func (s *Server) delegatedCause(r *http.Request, req api.CommandRequest) (string, error) {
	c := callerOf(r.Context())
	delegate, err := s.Delegation.AdmitCommand(view.New(r.Context()), c.grants, req.Kind, req.Args)
	if err != nil {
		return "", err
	}
	return command.DelegateCause(c.uid, c.userName(r.Context()), delegate), nil
}

func (s *Server) runDelegated(r *http.Request) (any, error) {
	req, err := submission(r)
	if err != nil {
		return nil, err
	}
	cause, err := s.delegatedCause(r, req)
	if err != nil {
		return nil, err
	}
	c, err := s.Commands.Request(r.Context(), req, cause)
	return accepted(c), err
}

func (s *Server) planDelegated(r *http.Request) (any, error) {
	var req api.CommandRequest
	if err := decode(r, api.MaxCommandRequest, &req); err != nil {
		return nil, err
	}
	cause, err := s.delegatedCause(r, req)
	if err != nil {
		return nil, err
	}
	req.Cause = cause
	return s.Commands.Preview(command.WithCause(r.Context(), cause), req)
}

// cancelDelegated lets an operator cancel the commands of delegates, but not those of root or the group.
func (s *Server) cancelDelegated(r *http.Request) (any, error) {
	id, err := commandID(r)
	if err != nil {
		return nil, err
	}
	guests, err := s.ownGuests(r)
	if err != nil {
		return nil, err
	}
	submitted, err := s.Delegation.Command(r.Context(), guests, id, false)
	if err != nil {
		return nil, err
	}

	delegate, isDelegated := command.CallerIn(submitted.Cause).Delegate()
	isOperator := slices.ContainsFunc(guests, func(g api.GuestAccess) bool { return g.UUID == delegate.Guest && g.Role == api.RoleOperator })
	if !isDelegated || !isOperator {
		return nil, api.Errorf(api.KindForbidden, "permission denied: cannot cancel command %d; "+
			"a grant allows that only to an operator, for the commands of delegates", id)
	}
	return s.cancelCommand(r)
}

func (s *Server) delegatedConsole(r *http.Request) (any, error) {
	var q api.ConsoleRequest
	if err := decode(r, maxConsoleRequest, &q); err != nil {
		return nil, err
	}
	c := callerOf(r.Context())
	delegate, err := s.Delegation.AdmitConsole(view.New(r.Context()), c.grants, q.Guest)
	if err != nil {
		return nil, err
	}

	release, err := c.limits.consoles.acquire(c.uid)
	if err != nil {
		return nil, err
	}
	session, err := s.openConsole(r.WithContext(command.WithDelegate(r.Context(), delegate)), q)
	if err != nil {
		release()
		return nil, err
	}
	return stream(func(w http.ResponseWriter) {
		defer release()
		session(w)
	}), nil
}

// peerDelegatedConsole answers api.RoutePeerDelegatedConsole.
func (s *Server) peerDelegatedConsole(r *http.Request) (any, error) {
	var q api.DelegatedConsole
	if err := decode(r, api.MaxSmallRequest, &q); err != nil {
		return nil, err
	}
	return s.openConsole(r.WithContext(command.WithDelegate(r.Context(), q.Delegate)), q.ConsoleRequest)
}

func (s *Server) delegatedCommands(r *http.Request) (any, error) {
	f, err := commandFilter(r)
	if err != nil {
		return nil, err
	}
	guests, err := s.ownGuests(r)
	if err != nil {
		return nil, err
	}
	return s.Delegation.Commands(r.Context(), guests, f)
}

func (s *Server) delegatedCommand(r *http.Request) (any, error) {
	id, err := commandID(r)
	if err != nil {
		return nil, err
	}
	fresh, err := boolean(r, "fresh")
	if err != nil {
		return nil, err
	}
	guests, err := s.ownGuests(r)
	if err != nil {
		return nil, err
	}
	return s.Delegation.Command(r.Context(), guests, id, fresh)
}

func (s *Server) delegatedEvents(r *http.Request) (any, error) {
	guests, err := s.ownGuests(r)
	if err != nil {
		return nil, err
	}
	return s.eventsFrom(r, func(ctx context.Context, after int64, limit int) ([]api.Event, error) {
		events, err := s.Delegation.Events(ctx, guests, after, limit)
		if err != nil || len(events) == 0 || !follows(r) {
			return events, err
		}

		// A stream outlasts grants and tags, so they are read again before anything is sent.
		grants, err := s.Delegation.GrantsOf(view.New(ctx), callerOf(ctx).groups)
		if err != nil {
			return nil, err
		}
		guests, err = s.Delegation.Guests(view.New(ctx), grants)
		if err != nil {
			return nil, err
		}
		return s.Delegation.Events(ctx, guests, after, limit)
	})
}

func (s *Server) delegatedAuditLog(r *http.Request) (any, error) {
	f, err := auditFilter(r)
	if err != nil {
		return nil, err
	}
	guests, err := s.ownGuests(r)
	if err != nil {
		return nil, err
	}
	return s.Delegation.AuditLog(r.Context(), guests, f)
}

func (s *Server) delegatedLog(r *http.Request) (any, error) {
	f, err := logFilter(r)
	if err != nil {
		return nil, err
	}
	guests, err := s.ownGuests(r)
	if err != nil {
		return nil, err
	}
	return s.Delegation.Log(r.Context(), guests, f)
}

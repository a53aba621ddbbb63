package server

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/service/audit"
)

// auditedRoute describes a POST route in the audit log.
type auditedRoute struct {
	command string // empty for a route that people do not call
	secret  bool   // an error can quote a secret of the request
}

// auditedRoutes has all POST routes of clients, which a test verifies.
var auditedRoutes = map[string]auditedRoute{
	api.RouteHook:           {},
	api.RouteProcessRelease: {},

	// A session has one entry.
	api.RouteFilesOpen:    {command: "backup.files"},
	api.RouteFilesList:    {},
	api.RouteFilesExtract: {},
	api.RouteFilesCheck:   {},
	api.RouteFilesClose:   {},

	api.RouteCommands:         {command: "command.submit"}, // until the type is known
	api.RouteCommandPlan:      {command: "command.submit"},
	api.RouteCommandCancel:    {command: "command.cancel"},
	api.RouteCommandResolve:   {command: "command.resolve"},
	api.RouteGuestConsole:     {command: "guest.console"},
	api.RouteActivate:         {command: "volume.activate"},
	api.RouteDeactivate:       {command: "volume.deactivate"},
	api.RouteProcessHold:      {command: "run"},
	api.RouteTransfer:         {command: "lock.transfer"},
	api.RouteFenced:           {command: "host.fenced"},
	api.RouteRepair:           {command: "check.fix"},
	api.RouteReport:           {command: "report"},
	api.RouteVGRecovery:       {command: "vg.recover"},
	api.RouteSilence:          {command: "alarm.silence"},
	api.RouteUnsilence:        {command: "alarm.unsilence"},
	api.RouteNotifyDelete:     {command: "notify.delete"},
	api.RouteNotifySet:        {command: "notify.set", secret: true},
	api.RouteNotifyTest:       {command: "notify.test", secret: true},
	api.RouteBackupRemotesSet: {command: "backup.remote-set", secret: true},
}

// subject has the only fields of a request, or of the arguments of a command, that enter the audit log.
type subject struct {
	Guest, Name, Volume, Source, Destination, Host, VG, Key, ID, From, Dir string
	Volumes                                                                []string

	Kind string
	Args json.RawMessage
	File string // of a report
}

// subjectOf reads the body of a request, and leaves it readable.
func subjectOf(r *http.Request) (s subject) {
	body, _ := io.ReadAll(io.LimitReader(r.Body, api.MaxCommandRequest)) //nolint:errcheck // the handler reports what is wrong
	r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(body), r.Body))
	_ = json.Unmarshal(body, &s) //nolint:errcheck // the handler reports what is wrong
	if kind, args := s.Kind, s.Args; args != nil {
		s = subject{}
		_ = json.Unmarshal(args, &s) //nolint:errcheck // the handler reports what is wrong
		s.Kind = kind
	}
	return s
}

func (s subject) describe(e *api.AuditEntry) {
	given := func(names ...string) []string {
		return slices.DeleteFunc(names, func(name string) bool { return name == "" })
	}
	names := given(append([]string{s.Guest, s.Name, s.Volume, s.Source, s.Destination, s.Key, s.ID}, s.Volumes...)...)
	if e.Object = strings.Join(names, ", "); len(names) == 0 {
		e.Object = cmp.Or(s.Host, s.VG, s.From, s.Dir)
	}
	if e.Guests = given(s.Guest); strings.HasPrefix(s.Kind, "guest.") || s.Kind == api.KindBackupRestore {
		e.Guests = given(s.Guest, s.Name)
	}
	e.Guests = slices.DeleteFunc(e.Guests, func(name string) bool { return len(name) > 255 })
}

// audit begins the entry of a request, and returns the function that takes the result of its handler.
func (s *Server) audit(r *http.Request) func(result any, err error) {
	c, path := callerOf(r.Context()), strings.TrimPrefix(r.Pattern, "POST ")
	route, submits := auditedRoutes[path], path == api.RouteCommands || path == api.RouteCommandPlan
	var about subject
	mayChange := c.writable || len(c.grants) > 0
	if s.Audit == nil || route.command == "" || c.peer != nil || !mayChange && !s.refusals.admit(c.uid) {
		return func(any, error) {}
	} else if mayChange {
		about = subjectOf(r)
	}
	if path == api.RouteReport && about.File+about.Host != "" { // one report takes many requests
		return func(any, error) {}
	}
	e := api.AuditEntry{Command: route.command, Plan: path == api.RouteCommandPlan}
	if about.describe(&e); submits {
		e.Command = cmp.Or(about.Kind, e.Command)
	}
	if id := r.PathValue("id"); id != "" {
		e.Object = strings.TrimSpace(r.URL.Query().Get("host") + " command " + id)
	}
	if c.known {
		e.User = s.Audit.User(c.pid, c.uid)
		e.Origin = s.Audit.Origin(c.pid, r.Header.Get(api.HeaderOrigin))
	}
	if e.Plan || e.Command == api.KindBackupList { // a query has an entry only if it is refused
		return func(_ any, err error) {
			if e.Result, e.Detail = route.failure(err, true); err != nil {
				s.Audit.Record(e)
			}
		}
	}
	entry := s.Audit.Begin(e)
	return func(result any, err error) {
		submitted, continues := result.(accepted)
		step, isStep := result.(api.Command)
		tests, isTest := result.([]api.NotifyTest)
		switch {
		case err != nil:
			entry.End(route.failure(err, submits))
		case continues:
			entry.Follow(api.Command(submitted))
		case isStep && step.Side == "": // not the command that was cancelled or resolved
			entry.End(audit.ResultOf(step))
		case isTest:
			entry.End(resultOfTests(tests))
		default:
			entry.End(api.AuditSucceeded, "")
		}
	}
}

// resultOfTests names only the hosts, because their errors can quote the target's secret.
func resultOfTests(tests []api.NotifyTest) (result, detail string) {
	var failed []string
	for _, test := range tests {
		if test.Problem != "" {
			failed = append(failed, test.Host)
		}
	}
	if len(failed) > 0 {
		return api.AuditFailed, "the message was not sent by " + strings.Join(failed, ", ")
	}
	return api.AuditSucceeded, ""
}

// failure describes an error. Nothing has run after that of a submission.
func (a auditedRoute) failure(err error, submits bool) (result, detail string) {
	kind := api.KindOf(err)
	if detail = fmt.Sprint(err); a.secret && kind != api.KindForbidden {
		detail = string(kind)
	}
	switch {
	case submits || kind.HTTPStatus() < http.StatusInternalServerError:
		return api.AuditRefused, detail
	case kind == api.KindUnknown:
		return api.Unknown, detail
	}
	return api.AuditFailed, detail
}

// refusals keeps the users of the read-only socket from filling the audit log.
type refusals struct {
	mu     sync.Mutex
	hour   time.Time
	counts map[uint32]int
}

func (r *refusals) admit(uid uint32) bool {
	const perHour, users = 20, 50
	r.mu.Lock()
	defer r.mu.Unlock()
	if hour := time.Now().Truncate(time.Hour); !hour.Equal(r.hour) {
		r.hour, r.counts = hour, map[uint32]int{}
	}
	if r.counts[uid] == perHour || r.counts[uid] == 0 && len(r.counts) == users {
		return false
	}
	r.counts[uid]++
	return true
}

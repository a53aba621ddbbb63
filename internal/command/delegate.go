package command

import (
	"context"
	"encoding/json"
	"net/url"
	"regexp"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/journal"
)

// A delegate's command carries its groups and its guest in the cause, so that they are journalled, reach the executor, and pass to
// each sub-command. The executor asks Options.Permit before it plans the command, and again before it starts it.

// delegateCause matches what DelegateCause adds to a UserCause.
var delegateCause = regexp.MustCompile(`^ in ([^ ,]+) for ([^ ,]+)`)

// argDelegated is what an origin with release 0.6.0 adds to the arguments of a delegate's command.
const argDelegated = "delegated"

// DelegateCause returns the cause of a request from a delegate, such as "operator uid 1001 (ann) in red/qa for UUID".
func DelegateCause(uid uint32, name string, delegate api.Delegate) string {
	var groups []string
	for _, group := range delegate.Groups {
		groups = append(groups, url.PathEscape(group))
	}
	return UserCause(uid, name) + " in " + strings.Join(groups, "/") + " for " + delegate.Guest
}

// parseDelegate returns the delegate in what follows a UserCause, or nil if there is none.
func parseDelegate(rest string) *api.Delegate {
	if !strings.HasPrefix(rest, " in ") {
		return nil
	}
	match := delegateCause.FindStringSubmatch(rest)
	if match == nil { // it has no rights
		return &api.Delegate{}
	}
	delegate := api.Delegate{Guest: match[2]}
	for escaped := range strings.SplitSeq(match[1], "/") {
		if group, err := url.PathUnescape(escaped); err == nil {
			delegate.Groups = append(delegate.Groups, group)
		}
	}
	return &delegate
}

// IsFromDelegate reports whether a cause is that of a request which this host has received from a delegate with a user ID.
func IsFromDelegate(cause string, uid uint32) bool {
	c := CallerIn(cause)
	return c.delegate != nil && c.member.isLocal && c.member.uid == uid
}

// DelegateOf returns the delegate whose request is being planned or carried out.
func DelegateOf(ctx context.Context) (api.Delegate, bool) { return callerOf(ctx).Delegate() }

// WithDelegate sets the result of DelegateOf.
func WithDelegate(ctx context.Context, delegate api.Delegate) context.Context {
	return withCaller(ctx, Caller{role: roleMember, delegate: &delegate})
}

// permit refuses a request without a caller, and that of a delegate unless its grants allow it now. Only a preview that a command makes
// for itself may lack a cause, and that command has been permitted.
func (m *Manager) permit(ctx context.Context, cause, kind string, args json.RawMessage) error {
	if cause == "" && callerOf(ctx).role == roleNone {
		return api.Errorf(api.KindForbidden, "permission denied: the request for %s names no caller", kind)
	}
	c := CallerIn(cause)
	if c.delegate == nil {
		return nil
	}
	isRestart := kind == api.KindGuestStart && len(c.parents) > 0
	if isRestart { // a reboot or a rollback must not leave the guest shut off
		return nil
	}
	return m.Permit(ctx, *c.delegate, kind, confirmationOf(args).args)
}

// permitStart is permit for a command that has been accepted, and now excludes the others for its targets.
func (m *Manager) permitStart(ctx context.Context, e journal.Entry) error {
	ctx, cancel := context.WithTimeout(view.New(ctx), acceptTimeout)
	defer cancel()
	return m.permit(ctx, e.Cause, e.Kind, e.Args)
}

// unmarkDelegated removes argDelegated.
func unmarkDelegated(cause string, args json.RawMessage) json.RawMessage {
	var fields map[string]json.RawMessage
	if CallerIn(cause).delegate == nil || json.Unmarshal(args, &fields) != nil || fields == nil {
		return args // every executor refuses what is not an object
	}
	delete(fields, argDelegated)
	edited, _ := json.Marshal(fields)
	return edited
}

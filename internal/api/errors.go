package api

import (
	"errors"
	"slices"
	"strings"
)

// Kind classifies an error for programs. Each kind has one HTTP status and one exit
// code; both are stable.
type Kind string

// Error kinds.
const (
	KindInternal    Kind = "internal"     // a defect, or unexpected output from a tool
	KindBadRequest  Kind = "bad_request"  // the request is invalid
	KindForbidden   Kind = "forbidden"    // the caller may not do this on this socket
	KindNotFound    Kind = "not_found"    // no such volume, guest or command
	KindHeld        Kind = "held"         // another host or guest holds the volume
	KindInUse       Kind = "in_use"       // the volume is open or used by a guest here
	KindUnsupported Kind = "unsupported"  // the operation is not supported for this volume
	KindLocking     Kind = "locking"      // lvmlockd, sanlock or the lockspace does not work
	KindStuck       Kind = "stuck"        // an LVM command passed its deadline and has not ended
	KindUnknown     Kind = "unknown"      // the outcome is unknown; query the state
	KindDatabase    Kind = "database"     // the journal cannot be written
	KindUnreachable Kind = "unreachable"  // the daemon or a peer cannot be reached
	KindOutOfScope  Kind = "out_of_scope" // the volume group is not managed by virtlvm
	KindBusy        Kind = "busy"         // a limit of the socket was reached; nothing was changed
	KindKeyReused   Kind = "key_reused"   // the idempotency key belongs to a different request
	KindPlanChanged Kind = "plan_changed" // the plan is no longer the confirmed one; nothing was changed
	KindFailed      Kind = "failed"       // a background command has ended with a failure; only the CLI reports it
)

// Error is the body of an error response.
type Error struct {
	Kind    Kind   `json:"kind"`
	Message string `json:"message"`         // one human-readable line; the wording can change
	Usage   *Usage `json:"usage,omitempty"` // set when a host refuses to release a volume
	// Code is stable, and identifies a particular refusal: "guest_intact". Most errors have none. Later releases may add codes.
	Code string `json:"code,omitempty"`
	// Remedies are commands that the message advises. It can advise others too.
	Remedies []Remedy `json:"remedies,omitempty"`
	cause    error    // not on the wire; see WrapError
}

// CodeGuestIntact refuses a restore with BackupRestoreArgs.OnlyIfLost of a guest that does not need its backup.
const CodeGuestIntact = "guest_intact"

// CodeOf returns the Code of the first Error in the chain of err, or "".
func CodeOf(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// Usage explains why a host keeps a volume, without naming either.
type Usage struct {
	State  string `json:"state"`            // predicate of the volume, such as "is used by guest vm1"
	Advice string `json:"advice,omitempty"` // what an administrator can do
	// ByCommand is set if a command has the volume, and so releases it when it ends. Release 0.6.0 never sets it.
	ByCommand bool `json:"by_command,omitempty"`
}

// UsageOf returns the Usage of the first Error in the chain of err, or nil.
func UsageOf(err error) *Usage {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Usage
	}
	return nil
}

// Error is the body of an error response.
func (e *Error) Error() string { return e.Message }

// NewError returns an error of the given kind.
func NewError(kind Kind, message string) *Error { return &Error{Kind: kind, Message: message} }

// Errorf is NewError with a formatted message. It keeps the remedies among its arguments; see Textf.
func Errorf(kind Kind, format string, args ...any) *Error {
	text := Textf(format, args...)
	return &Error{Kind: kind, Message: text.Message, Remedies: text.Remedies}
}

// WrapError returns an error that keeps its cause for errors.Is and errors.As. The cause is neither displayed nor
// sent, so the message must be complete. It keeps those remedies of the cause that the message repeats.
func WrapError(kind Kind, message string, cause error) *Error {
	return &Error{Kind: kind, Message: message, Remedies: RemediesIn(message, remediesInTree(cause)), cause: cause}
}

// Unwrap returns the cause given to WrapError, if any.
func (e *Error) Unwrap() error { return e.cause }

// KindOf finds the kind of err anywhere in its chain; KindInternal if it has none.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	return KindInternal
}

// HTTP status codes. Importing net/http would double the size of the hook.
const (
	statusBadRequest          = 400
	statusForbidden           = 403
	statusNotFound            = 404
	statusConflict            = 409
	statusUnprocessableEntity = 422
	statusTooManyRequests     = 429
	statusInternalServerError = 500
	statusBadGateway          = 502
	statusServiceUnavailable  = 503
	statusGatewayTimeout      = 504
)

// HTTPStatus is the status that carries an error of this kind.
func (k Kind) HTTPStatus() int {
	switch k {
	case KindBadRequest:
		return statusBadRequest
	case KindForbidden:
		return statusForbidden
	case KindNotFound, KindOutOfScope:
		return statusNotFound
	case KindHeld, KindInUse, KindPlanChanged:
		return statusConflict
	case KindBusy:
		return statusTooManyRequests
	case KindUnsupported, KindKeyReused:
		return statusUnprocessableEntity
	case KindLocking, KindStuck, KindDatabase:
		return statusServiceUnavailable
	case KindUnreachable:
		return statusBadGateway
	case KindUnknown:
		return statusGatewayTimeout
	}
	return statusInternalServerError
}

// Exit codes of the CLI. Stable; listed in virtlvm(8).
const (
	ExitOK          = 0 // success
	ExitError       = 1 // internal error
	ExitUsage       = 2 // invalid usage or request
	ExitUnreachable = 3 // the daemon cannot be reached
	ExitHeld        = 4 // another host or guest holds the volume, it is in use, or the plan has changed
	ExitNotFound    = 5 // no such object, or the volume group is out of scope
	ExitLocking     = 6 // locks, LVM or the database do not work
	ExitUnknown     = 7 // the outcome is not known yet
	ExitForbidden   = 8 // not allowed
	ExitProblems    = 9 // `status`, `check`, `config check` or `peer test` found problems
)

// ExitCode is the exit code of the CLI for an error of this kind.
func (k Kind) ExitCode() int {
	switch k {
	case KindBadRequest, KindKeyReused:
		return ExitUsage
	case KindUnreachable:
		return ExitUnreachable
	case KindHeld, KindInUse, KindUnsupported, KindPlanChanged:
		return ExitHeld
	case KindNotFound, KindOutOfScope:
		return ExitNotFound
	case KindLocking, KindStuck, KindDatabase, KindBusy:
		return ExitLocking
	case KindUnknown:
		return ExitUnknown
	case KindForbidden:
		return ExitForbidden
	}
	return ExitError
}

// OneLine replaces each run of white space in a message, line breaks included, with one space.
func OneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// MayPass reports whether an error can end without a change to the request or the configuration.
func MayPass(err error) bool {
	passing := []Kind{KindHeld, KindInUse, KindLocking, KindStuck, KindUnknown, KindUnreachable, KindBusy}
	return err != nil && slices.Contains(passing, KindOf(err))
}

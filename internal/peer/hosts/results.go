package hosts

import (
	"context"
	"slices"

	"virtlvm/internal/base/tolerate"
)

// Answer is what one host has said.
type Answer[A any] struct {
	Host  string
	Value A
}

// Answers has an entry only for the hosts that have answered.
type Answers[A any] []Answer[A]

// Of returns the answer of a host, if it has given one.
func (all Answers[A]) Of(host string) (value A, answered bool) {
	for _, answer := range all {
		if answer.Host == host {
			return answer.Value, true
		}
	}
	return value, false
}

// Hosts returns the names of the hosts.
func (all Answers[A]) Hosts() (names []string) {
	for _, answer := range all {
		names = append(names, answer.Host)
	}
	return names
}

// Values returns the answers without their hosts.
func (all Answers[A]) Values() (values []A) {
	for _, answer := range all {
		values = append(values, answer.Value)
	}
	return values
}

// Reason says why a host has given no answer.
type Reason int

const (
	// Silent means that the host could not be reached, or has returned an error. It may be running guests.
	Silent Reason = iota
	// Down means that the host's leases have expired, so it was not asked.
	Down
)

// Failure is a host without an answer. Err is never nil.
type Failure struct {
	Host   string
	Reason Reason
	Err    error
}

// Missing lists the hosts that have given no answer: Unknown, then those that were asked, then those that are down.
type Missing []Failure

// Except returns the hosts that are missing for other reasons.
func (m Missing) Except(reasons ...Reason) Missing {
	return slices.DeleteFunc(slices.Clone(m), func(f Failure) bool { return slices.Contains(reasons, f.Reason) })
}

// Of returns the error of a host, or nil if it is not missing.
func (m Missing) Of(host string) error {
	for _, f := range m {
		if f.Host == host {
			return f.Err
		}
	}
	return nil
}

// Hosts returns the names of the hosts.
func (m Missing) Hosts() (names []string) {
	for _, f := range m {
		names = append(names, f.Host)
	}
	return names
}

// ByHost returns the errors in a map, which is never nil.
func (m Missing) ByHost() map[string]error {
	errs := make(map[string]error, len(m))
	for _, f := range m {
		errs[f.Host] = f.Err
	}
	return errs
}

// Log is for a caller that goes on without the answers. It logs the errors of the hosts that are not known to be down.
func (m Missing) Log(ctx context.Context, action string) {
	for _, f := range m.Except(Down) {
		tolerate.Log(ctx, action, f.Err)
	}
}

package api

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Warning is a problem that did not fail a command.
type Warning struct {
	// Code is stable: "host_not_updated", "host_not_checked", "host_outdated", "live_only", "not_zeroed", "state_at_risk",
	// "placement", "leftover", "recovered", "protection_reduced", "restart_needed", "guest_crashed" or "other".
	// Later releases may add codes.
	Code    string `json:"code"`
	Host    string `json:"host,omitempty"` // the host that it concerns
	Message string `json:"message"`        // one human-readable line; the wording can change
	// Remedies are commands that the message advises. It can advise others too.
	Remedies []Remedy `json:"remedies,omitempty"`
}

// Repeats reports whether two warnings say the same.
func (w Warning) Repeats(other Warning) bool {
	return w.Code == other.Code && w.Host == other.Host && w.Message == other.Message
}

// Text returns the message with its remedies.
func (w Warning) Text() Text { return Text{w.Message, w.Remedies} }

// Codes of warnings.
const (
	WarnNotUpdated = "host_not_updated"
	WarnNotChecked = "host_not_checked"
	WarnOutdated   = "host_outdated"
	WarnLiveOnly   = "live_only"
	WarnNotZeroed  = "not_zeroed"
	WarnState      = "state_at_risk"
	WarnPlacement  = "placement"
	WarnLeftover   = "leftover"
	WarnRecovered  = "recovered"
	WarnProtection = "protection_reduced"
	WarnPending    = "restart_needed"
	WarnCrashed    = "guest_crashed"
	WarnOther      = "other"
)

type warningKey struct{}

// WithWarnings returns a context whose warnings are passed to report. Several goroutines may call it at once.
func WithWarnings(ctx context.Context, report func(Warning)) context.Context {
	return context.WithValue(ctx, warningKey{}, report)
}

// CollectWarnings returns a context that adds each of its warnings to a list, once.
func CollectWarnings(ctx context.Context, list *[]Warning) context.Context {
	var mu sync.Mutex
	return WithWarnings(ctx, func(w Warning) {
		mu.Lock()
		defer mu.Unlock()
		if !slices.ContainsFunc(*list, w.Repeats) {
			*list = append(*list, w)
		}
	})
}

// Warn adds a warning to the command of a context. host may be empty. It keeps the remedies among its arguments; see Textf.
func Warn(ctx context.Context, code, host, format string, args ...any) {
	if report, ok := ctx.Value(warningKey{}).(func(Warning)); ok {
		text := Textf(format, args...)
		report(Warning{Code: code, Host: host, Message: OneLine(text.Message), Remedies: text.Remedies})
	}
}

// WarnAll is Warn for several messages.
func WarnAll(ctx context.Context, code string, messages []string) {
	for _, m := range messages {
		Warn(ctx, code, "", "%s", m)
	}
}

// WarnMissed warns about the hosts that a change has not reached. consequence says what follows for such a host.
func WarnMissed(ctx context.Context, missed map[string]error, consequence string) {
	for _, host := range slices.Sorted(maps.Keys(missed)) {
		Warn(ctx, WarnNotUpdated, host, "%s was not updated (%v): %s", host, missed[host], consequence)
	}
}

const warningSeparator = "; warning: "

// JoinWarnings appends warnings to a result that is not empty, for readers that know only the text.
func JoinWarnings(result string, all []Warning) string {
	for i := 0; i < len(all) && result != ""; i++ {
		result += warningSeparator + all[i].Message
	}
	return result
}

// SplitWarnings reverses JoinWarnings. If all is nil, the text is from a release that reports no other warnings.
func SplitWarnings(text string, all []Warning) (result string, _ []Warning) {
	if all != nil {
		for _, w := range slices.Backward(all) {
			text = strings.TrimSuffix(text, warningSeparator+w.Message)
		}
		return text, all
	}
	parts := strings.Split(text, warningSeparator)
	for _, message := range parts[1:] {
		all = append(all, Warning{Code: WarnOther, Message: message})
	}
	return parts[0], all
}

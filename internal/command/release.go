package command

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
)

// callExecutor is call. It adds the remedy if an executor with the previous release refuses something newer.
func (m *Manager) callExecutor(ctx context.Context, host, route string, in, out any) error {
	err := m.call(ctx, host, route, in, out)
	unknown := unknownTo(err)
	if unknown == "" || !m.isPrevious(ctx, host) {
		return err
	}

	var kind string
	switch request := in.(type) {
	case api.PeerPlan:
		kind = request.Kind
	case api.PeerCommand:
		kind = request.Kind
	}
	return api.Errorf(api.KindUnsupported, "cannot run %s on %s: its release, %s, lacks %s; upgrade virtlvm there",
		kind, host, api.OldestPeer, unknown)
}

// isPrevious reports whether an executor is known to lack the features of this release.
func (m *Manager) isPrevious(ctx context.Context, executor string) bool {
	isCurrent, err := api.CallFeature.Do(ctx, api.CallerFunc(m.call), executor, api.FeatureHostFailures)
	tolerate.Log(ctx, "determine the release of "+executor, err)
	return err == nil && !isCurrent
}

// unknownTo returns what an executor has refused because it does not know it, or "". Only its text says so, but that of a
// published release no longer changes.
func unknownTo(refusal error) string {
	if api.KindOf(refusal) != api.KindBadRequest {
		return ""
	}
	if _, field, found := strings.Cut(refusal.Error(), "invalid arguments: json: unknown field "); found {
		return "the argument " + field
	}
	if strings.Contains(refusal.Error(), "does not support the command type") {
		return "that type of command"
	}
	return ""
}

package command

import (
	"context"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
)

// isCurrent reports whether an executor has the features of this release.
func (m *Manager) isCurrent(ctx context.Context, executor string) (bool, error) {
	return api.CallFeature.Do(ctx, api.CallerFunc(m.call), executor, api.FeatureSafeDefaults)
}

// isPrevious reports whether an executor is known to have release 0.5.0.
func (m *Manager) isPrevious(ctx context.Context, executor string) bool {
	current, err := m.isCurrent(ctx, executor)
	tolerate.Log(ctx, "determine the release of "+executor, err)
	return err == nil && !current
}

// spellOut makes the defaults of a request explicit for an executor that may have release 0.5.0.
func (m *Manager) spellOut(ctx context.Context, req *api.CommandRequest) {
	explicit := api.SpellOut(req.Kind, req.Args)
	isRemote := req.Executor != m.Host && api.CheckHostName(req.Executor) == nil && m.Peers != nil
	if explicit == nil || !isRemote {
		return
	}
	if current, err := m.isCurrent(ctx, req.Executor); err != nil || !current {
		req.Args = explicit
	}
}

// callExecutor is call. It completes the answer of an executor with release 0.5.0: a plan or a result gets the warning of
// api.FormerMeaning, and the refusal of something newer gets its remedy.
func (m *Manager) callExecutor(ctx context.Context, host, route string, in, out any) error {
	var request api.PeerPlan
	switch q := in.(type) {
	case api.PeerPlan:
		request = q
	case api.PeerCommand:
		request = api.PeerPlan{Kind: q.Kind, Args: q.Args}
	}

	if err := m.call(ctx, host, route, in, out); err != nil {
		if unknown := unknownTo(err); unknown != "" && m.isPrevious(ctx, host) {
			return api.Errorf(api.KindUnsupported, "cannot run %s on %s: its release, %s, lacks %s; upgrade virtlvm there",
				request.Kind, host, api.OldestPeer, unknown)
		}
		return err
	}

	warnings := warningsOfSuccess(out)
	warning, differs := api.FormerMeaning(host, request.Kind, request.Args)
	if warnings != nil && differs && m.isPrevious(ctx, host) {
		*warnings = append(*warnings, warning)
	}
	return nil
}

// warningsOfSuccess returns the warnings of a plan or of a completed command, and nil for any other answer.
func warningsOfSuccess(answer any) *[]api.Warning {
	if plan, ok := answer.(*api.CommandPlan); ok {
		return &plan.Warnings
	}
	if report, ok := answer.(*api.PeerReport); ok && report.Final && report.Error == "" {
		return &report.Warnings
	}
	return nil
}

// unknownTo returns what an executor has refused because it does not know it, or "".
func unknownTo(refusal error) string {
	if api.KindOf(refusal) != api.KindBadRequest {
		return ""
	}
	if _, field, found := strings.Cut(refusal.Error(), "invalid arguments: json: unknown field "); found {
		if field == strconv.Quote(argDelegated) {
			return "grants"
		}
		return "the argument " + field
	}
	if strings.Contains(refusal.Error(), "does not support the command type") {
		return "that type of command"
	}
	return ""
}

package command

import (
	"context"
	"strings"

	"virtlvm/internal/api"
)

// callExecutor is call, but keeps an executor with release 0.5.0 from running or planning a command with another meaning.
func (m *Manager) callExecutor(ctx context.Context, host, route string, in, out any) error {
	kind, novelty := noveltyOf(route, in)
	if novelty != "" {
		err := m.refuseEarlier(ctx, host, kind, novelty)
		if api.KindOf(err) == api.KindUnknown { // only the question was lost
			return api.Errorf(api.KindUnreachable, "cannot determine the release of %s: %v", host, err)
		}
		if err != nil {
			return err
		}
	}

	err := m.call(ctx, host, route, in, out)
	if novelty = unknownTo(err); novelty == "" {
		return err
	}
	if refusal := m.refuseEarlier(ctx, host, kind, novelty); api.KindOf(refusal) == api.KindUnsupported {
		return refusal
	}
	return err
}

// spellOut makes the defaults of a request explicit for an executor that may have release 0.5.0.
func (m *Manager) spellOut(ctx context.Context, req *api.CommandRequest) {
	explicit := api.SpellOut(req.Kind, req.Args)
	isRemote := req.Executor != m.Host && api.CheckHostName(req.Executor) == nil && m.Peers != nil
	if explicit == nil || !isRemote {
		return
	}
	if api.CallFeature.Send(ctx, api.CallerFunc(m.call), req.Executor, api.FeatureSafeDefaults) != nil {
		req.Args = explicit
	}
}

// noveltyOf returns the type of command that a request is about, and its api.Novelty if the request runs or plans it. Release
// 0.5.0 ignores unknown fields of the request itself, so one that the executor must honour is a novelty too.
func noveltyOf(route string, request any) (kind, novelty string) {
	switch q := request.(type) {
	case api.PeerPlan:
		return q.Kind, api.Novelty(q.Kind, q.Args)
	case api.PeerCommand:
		if route != api.CallCommand.Path {
			return q.Kind, ""
		}
		return q.Kind, api.Novelty(q.Kind, q.Args)
	default:
		return "", ""
	}
}

// unknownTo returns the novelty for which an executor has refused a request, or "".
func unknownTo(refusal error) string {
	if api.KindOf(refusal) != api.KindBadRequest {
		return ""
	}
	if _, field, found := strings.Cut(refusal.Error(), "invalid arguments: json: unknown field "); found {
		return "take the argument " + field
	}
	if strings.Contains(refusal.Error(), "does not support the command type") {
		return "run that type of command"
	}
	return ""
}

// refuseEarlier fails unless a host has the features of this release.
func (m *Manager) refuseEarlier(ctx context.Context, executor, kind, novelty string) error {
	refuse := func(context.Context, string) (api.None, error) {
		return api.None{}, api.RefuseNovelty(executor, kind, novelty)
	}
	return api.CallFeature.Or(refuse).Send(ctx, api.CallerFunc(m.call), executor, api.FeatureSafeDefaults)
}

package command

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
)

// preempt interrupts the work that gives way to a request, once a preview has shown that nothing else refuses the request. It returns
// such a refusal, and appends the warnings of the interruption to a list.
func (m *Manager) preempt(ctx context.Context, req api.CommandRequest, by string, warnings *[]api.Warning) error {
	kind, preempts := m.Kinds[req.Kind].(Preempter)
	if !preempts {
		return nil
	}
	if err := m.permit(ctx, by, req.Kind, req.Args); err != nil {
		return err
	}
	args := confirmationOf(req.Args).args
	if !kind.IsObstructed(ctx, args) {
		return nil
	}

	req.Cause = by
	req.AssumeStopped = false
	_, err := m.preview(WithCause(ctx, by), req)
	isPostponed := api.KindOf(err) == api.KindBusy // as a drain is until one of its guests can leave
	switch {
	case err == nil, isPostponed:
		kind.Preempt(api.CollectWarnings(ctx, warnings), args)
		return nil
	case refused(err), api.KindOf(err) == api.KindUnreachable:
		return err
	}
	tolerate.Log(ctx, "check a command before others give way to it", err) // the submission decides
	return nil
}

package lifecycle

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/journal"
)

// imageCall journals and decides the gate's call for a new writable image.
func (hk *Hooks) imageCall(ctx context.Context, call api.HookCall) api.HookVerdict {
	hk.MakeRoom(ctx) // a commit or copy may be what frees a full disk
	id, err := hk.Journal.AddHookCall(ctx, call)
	cause := &executor.Cause{Text: "new image of guest " + message.Quote(call.Guest), HookCall: id, Record: id != 0}
	if err == nil {
		err = hk.admitImage(executor.WithCause(ctx, cause), call)
	}
	if err == nil {
		hk.finishCall(ctx, call, journal.HookVerdict{Verdict: journal.VerdictAllowed}, cause, journal.HoldChange{})
		return api.HookVerdict{Allow: true}
	}
	text := "guest " + message.Quote(call.Guest) + " cannot write to " + call.Extra + ": " + api.OneLine(err.Error())
	hk.Log.Warn("refused", "op", call.Op, "guest", call.Guest, "reason", text, "hook_call", id)
	hk.finishCall(ctx, call, journal.HookVerdict{Verdict: journal.VerdictRefused, Message: text}, cause, journal.HoldChange{})
	return api.HookVerdict{Message: text}
}

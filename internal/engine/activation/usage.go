package activation

import (
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/executor"
)

// usageError refuses to release a volume. Other hosts read its api.Usage.
func usageError(kind api.Kind, v model.Volume, verb, host, detail string, advice api.Text) *api.Error {
	err := api.NewError(kind, withAdvice(strings.TrimSpace(fmt.Sprintf("%s %s on %s %s", v.Name(), verb, host, detail)), advice.Message))
	err.Remedies = advice.Remedies
	err.Usage = &api.Usage{State: strings.TrimSpace(verb + " " + detail), Advice: advice.Message}
	return err
}

// isKeptByCommand reports whether a host has refused to release a volume because one of its commands has it. Release 0.6.0 says
// that only in words, which no longer change.
func isKeptByCommand(answer error) bool {
	u := api.UsageOf(answer)
	return u != nil && (u.ByCommand || strings.HasPrefix(u.State, "is used by command "))
}

// keptByPeer combines a local refusal with the failure of the release request to the holder.
func keptByPeer(v model.Volume, host, holder string, refused, answer error) error {
	text := fmt.Sprintf("%v (release request to %s failed: %s)", refused, host, executor.PeerMessage(answer))
	if u := api.UsageOf(answer); u != nil && u.State != "" {
		text = withAdvice(fmt.Sprintf("%s is held %s, where it %s", v.Name(), holder, u.State), u.Advice)
	}
	kept := api.NewError(api.KindHeld, text)
	kept.Remedies = api.RemediesIn(text, api.RemediesOf(refused), api.RemediesOf(answer))
	return kept
}

func withAdvice(text, advice string) string {
	if advice == "" {
		return text
	}
	return text + "; " + advice
}

package journal

import (
	"context"
	"encoding/json"

	"virtlvm/internal/api"
)

// concernsGuests is the condition that the row "command" is a background command for one of some guests. Each of its three
// parameters is a JSON array of their UUIDs. A target can have words before the UUID. A stop has its UUID only in the plan, and
// a delegate's request that was refused only in the cause.
const concernsGuests = `command.side <> 'step' AND (
	EXISTS (SELECT 1 FROM command_target target WHERE target.command = command.id AND target.vg_uuid = ''
		AND substr(target.lv_uuid, -36) IN (SELECT value FROM json_each(?)))
	OR json_extract(nullif(command.plan, ''), '$.uuid') IN (SELECT value FROM json_each(?))
	OR substr(command.cause, instr(command.cause, ' for ') + 5, 36) IN (SELECT value FROM json_each(?)))`

// guestParameters returns those of concernsGuests.
func guestParameters(uuids []string) []any {
	list, _ := json.Marshal(append([]string{}, uuids...))
	return []any{string(list), string(list), string(list)}
}

// GuestEvents is Events for the background commands that concern the guests with some UUIDs.
func (s *Store) GuestEvents(ctx context.Context, uuids []string, after int64, limit int) ([]api.Event, error) {
	condition := `EXISTS (SELECT 1 FROM command WHERE command.id = command_transition.command AND ` + concernsGuests + `)`
	return s.events(ctx, after, limit, condition, guestParameters(uuids))
}

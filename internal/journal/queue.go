package journal

import (
	"context"
	"database/sql"
	"errors"
)

// QueueHead returns the ID and state of the oldest command that must end before an accepted one may start: one of the same type
// and with a common target, which this host executes. The ID is 0 if there is none.
func (s *Store) QueueHead(ctx context.Context, e Entry) (Task, error) {
	var head Task
	err := s.read(ctx, func(db *sql.DB) error {
		err := db.QueryRowContext(ctx, `SELECT c.id, c.state FROM command c
			JOIN command_target t ON t.command = c.id
			JOIN command_target own ON own.command = ? AND own.vg_uuid = t.vg_uuid AND own.lv_uuid = t.lv_uuid
			WHERE c.state <> 'COMPLETED' AND c.state IN (`+openStates+`) AND c.side IN ('local', 'executor')
			AND c.id < own.command AND c.kind = ? AND NOT (t.shared AND own.shared)
			ORDER BY c.id LIMIT 1`, e.ID, e.Kind).Scan(&head.ID, &head.State)
		if errors.Is(err, sql.ErrNoRows) {
			return nil
		}
		return err
	})
	return head, err
}

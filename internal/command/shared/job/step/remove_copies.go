package step

import (
	"context"
	"encoding/json"

	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
)

type removeCopies struct {
	Remote rclone.Remote `json:"remote"`
	offsite.Removal
}

// RemoveCopiesStep returns a step that deletes chains in a remote. Its last line of output is an api.BackupPruneResult.
func RemoveCopiesStep(remote rclone.Remote, removal offsite.Removal) []string {
	return commandLine("remove-copies", &removeCopies{remote, removal})
}

func (s *removeCopies) run(ctx context.Context, h Host) error {
	return offsite.With(ctx, s.Remote, func(remote offsite.Remote) error {
		result, err := remote.Remove(ctx, s.Removal)
		if err != nil {
			return err
		}
		return json.NewEncoder(h.Stdout).Encode(result)
	})
}

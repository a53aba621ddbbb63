package deps

import (
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/config"
)

// CheckDowntime validates --max-downtime, which is 0 for the configured limit.
func CheckDowntime(milliseconds int64) error {
	if milliseconds < 0 || milliseconds > config.MaxDowntime.Milliseconds() {
		return BadRequest("invalid downtime of %d ms; specify at most %s", milliseconds, config.Short(config.MaxDowntime))
	}
	return nil
}

// MigrationTimes describes the duration and the downtime of a migration.
func MigrationTimes(r api.MoveResult) string {
	return fmt.Sprintf("%.1f s, with a downtime of %d ms", float64(r.Duration)/1000, r.Downtime)
}

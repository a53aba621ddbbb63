package deps

import (
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/config"
)

// CheckMigration validates the limits of a migration.
func CheckMigration(o api.MigrationOptions) error {
	if o.MaxDowntime < 0 || o.MaxDowntime > config.MaxDowntime.Milliseconds() {
		return BadRequest("invalid downtime of %d ms; specify at most %s", o.MaxDowntime, config.Short(config.MaxDowntime))
	}
	return CheckBandwidth(o.Bandwidth)
}

// MigrationTimes describes the duration and the downtime of a migration.
func MigrationTimes(r api.MoveResult) string {
	return fmt.Sprintf("%.1f s, with a downtime of %d ms", float64(r.Duration)/1000, r.Downtime)
}

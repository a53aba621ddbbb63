package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/cli/layout"
)

func TestBackupStatusKeepsEachProofIn80Columns(t *testing.T) {
	ago := time.Now().Add(-25 * time.Hour)
	proven := &api.BackupProof{
		Latest: ago, Verified: ago, Test: &api.BootTest{Time: ago, Result: api.TestUnconfirmed},
		Copies: []api.CopyProof{{Latest: ago, Encryption: api.EncryptedByRemote}},
	}
	guests := groupByGuest([]api.BackupStatus{
		{Guest: "database-primary-01", Policy: "hourly-databases", State: api.BackupOK, Proof: proven},
		{Guest: "database-primary-01", Policy: "nightly", State: api.BackupOverdue, Proof: proven},
		{Guest: "forgotten", State: api.BackupNoPolicy, Proof: &api.BackupProof{}},
		{Guest: "scratch", State: api.BackupNoPolicy, Proof: &api.BackupProof{LeftOutBy: []string{"nightly"}}},
		{Guest: "web", Policy: "nightly", State: api.BackupFailed, Proof: &api.BackupProof{Latest: ago, Damage: "a file is missing"}},
	})
	rows := collect(guests, func(g backedUpGuest) []string { return collect(g.row(), cell) })
	var lines []string
	for text := range strings.Lines(layout.Table(strings.Split(backupStatusHeadings, "|"), rows, 80)) {
		lines = append(lines, api.OneLine(text))
	}
	assert.Equal(t, []string{
		"GUEST STATE AGE VERIFIED BOOTED OFF-SITE ENCRYPTED",
		"database-primary-01 overdue 25h 25h unconfirmed 25h remote",
		"forgotten no policy none none none none no",
		"scratch left out none none none none no",
		"web failed 25h damaged none none no",
	}, lines)
}

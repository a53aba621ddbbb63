package autobackup

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

func TestUnmet(t *testing.T) {
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	recent := now.Add(-time.Hour)
	old := now.Add(-72 * time.Hour)
	copies := func(all ...api.CopyProof) api.BackupProof { return api.BackupProof{Copies: all} }
	plain := api.CopyProof{Remote: "a:", Latest: recent, Encryption: api.NotEncrypted}
	for _, c := range []struct {
		terms string
		proof api.BackupProof
		want  string
	}{
		{"age=1h", api.BackupProof{Latest: recent}, ""},
		{"age=26h", api.BackupProof{Latest: old}, "age: 3d ago"},
		{"age=26h", api.BackupProof{Latest: now.Add(time.Hour)}, "age: its time, 2027-03-01 13:00:00 UTC, is in the future"},
		{"age=26h", api.BackupProof{Unknown: []string{"a share hangs"}}, "age: it is unknown whether it has a backup"},
		{"booted=7d", api.BackupProof{Test: &api.BootTest{Result: api.TestUnconfirmed}}, "booted: no guest agent has confirmed a boot"},
		{"encrypted", api.BackupProof{Latest: recent}, "encrypted: no upload is recorded"},
		{"encrypted", copies(api.CopyProof{Remote: "a:", Latest: recent}), "encrypted: that is unknown until the next upload to a:"},
		{"offsite=26h", copies(api.CopyProof{Remote: "a:", Latest: recent, Damage: "x"}), "offsite: the copy in a: is damaged"},
		{"offsite=26h,encrypted", copies(plain, api.CopyProof{Latest: recent, Encryption: api.EncryptedByDisks}), ""},
		{
			"offsite=26h,encrypted", copies(plain, api.CopyProof{Latest: old, Encryption: api.EncryptedByRemote}),
			"encrypted: neither a: nor all disks are",
		},
	} {
		required, err := parse.Requirement(c.terms)
		require.NoError(t, err)
		assert.Equal(t, c.want, strings.Join(unmet(required, c.proof, now), "; "), c.terms)
	}
}

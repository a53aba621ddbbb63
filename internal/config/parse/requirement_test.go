package parse

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRequirement(t *testing.T) {
	got, err := Requirement("age=26h, verified=7d,offsite-booted=30d,encrypted")
	require.NoError(t, err)
	const day = 24 * time.Hour
	assert.Equal(t, BackupRequirement{Age: 26 * time.Hour, Verified: 7 * day, OffsiteBooted: 30 * day, Encrypted: true}, got)

	invalid := []string{"", "age", "age=", "age=0", "age=-1h", "age=soon", "age=1h,age=2h", "age=1h,", "encrypted=no", "fresh=1h"}
	for _, text := range invalid {
		_, err := Requirement(text)
		assert.ErrorContains(t, err, "invalid requirement", text)
	}
}

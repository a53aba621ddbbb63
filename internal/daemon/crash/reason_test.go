package crash

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestEndReason(t *testing.T) {
	const start, end = "2020-01-01 12:00:00.000+0000: starting up libvirt", "2020-01-01 12:00:05.250+0000: shutting down, reason="
	assert.Equal(t, "saved", endReason([]string{start, end + "saved", "qemu: terminating", end + "failed"}))
	assert.Equal(t, "failed", endReason([]string{start, end + "saved", start, end + "failed"}))
	assert.Empty(t, endReason([]string{end + "saved", start}))
}

package wait

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestSleepEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	assert.True(t, Sleep(ctx, time.Millisecond))
	cancel()
	assert.False(t, Sleep(ctx, time.Hour))
}

package command

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestAwaitEnd(t *testing.T) {
	for _, executor := range []string{"", "b"} {
		simulate(t, func(s *sim) {
			a := s.hosts["a"]
			c := a.run(copyOf("v1", executor))
			ends := func() bool {
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()
				a.m().AwaitEnd(ctx, c.ID)
				return ctx.Err() == nil
			}
			assert.False(t, ends(), "still running")
			s.w.finish(true)
			assert.True(t, ends())
			assert.Equal(t, "COMPLETED", a.get(c.ID).State)
			assert.True(t, ends(), "already ended")
		}, "a", "b")
	}
}

package executor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/engine/env"
)

func TestAnImpatientCallWaitsForASlowHostButNotForAnAbsentOne(t *testing.T) {
	const slow = 8 * time.Second
	for _, greets := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			peers := api.CallerFunc(func(ctx context.Context, _, path string, _, _ any) error {
				if path != api.CallHello.Path || !greets {
					wait.Sleep(ctx, slow)
				}
				return ctx.Err()
			})
			host := &env.Env{Now: time.Now, Branch: func(ctx context.Context, _ string) context.Context { return ctx }}
			remote := &Remote{Env: host, Peers: peers}

			began := time.Now()
			err := remote.Impatient().Call(t.Context(), "kvm-b", "/v1/peer/named", nil, nil)
			assert.Equal(t, greets, err == nil)
			assert.Equal(t, greets, time.Since(began) > 2*time.Second)
		})
	}
}

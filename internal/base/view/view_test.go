package view

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestRead(t *testing.T) {
	reads := 0
	read := func(ctx context.Context, key string, now Stamp) int {
		n, _ := Read(ctx, key, now, func() (int, error) { reads++; return reads, nil })
		return n
	}
	assert.Equal(t, 1, read(t.Context(), "a", Stamp{}))
	assert.Equal(t, 2, read(t.Context(), "a", Stamp{}), "nothing is shared without a view")

	ctx := New(t.Context())
	assert.Equal(t, 3, read(ctx, "a", Stamp{}))
	assert.Equal(t, 3, read(Ensure(ctx), "a", Stamp{At: time.Second}))
	assert.Equal(t, 4, read(ctx, "b", Stamp{}))
	assert.Equal(t, 5, read(ctx, "a", Stamp{Version: 1}), "this host has changed it")
	assert.Equal(t, 6, read(ctx, "a", Stamp{Version: 1, At: maxAge}), "it is too old")
	assert.Equal(t, 7, read(With(ctx, nil), "b", Stamp{}))
	Refresh(ctx)
	assert.Equal(t, 8, read(ctx, "b", Stamp{}))

	_, err := Read(ctx, "c", Stamp{}, func() (int, error) { return 0, errors.New("timeout") })
	assert.Error(t, err)
	assert.Equal(t, 9, read(ctx, "c", Stamp{}), "an error is not kept")

	_, _ = Read(ctx, "d", Stamp{}, func() (int, error) { Refresh(ctx); return 0, nil })
	assert.Equal(t, 10, read(ctx, "d", Stamp{}), "the read started before the refresh")
}

func TestSimultaneousCallersShareOneRead(t *testing.T) {
	for _, first := range []error{nil, errors.New("failed")} {
		synctest.Test(t, func(t *testing.T) {
			ctx := New(t.Context())
			go func() {
				_, _ = Read(ctx, "a", Stamp{}, func() (string, error) { time.Sleep(time.Second); return "first", first })
			}()
			synctest.Wait()
			_, found := Peek[string](ctx, "a", Stamp{})
			assert.False(t, found, "Peek does not wait")

			got, err := Read(ctx, "a", Stamp{}, func() (string, error) { return "second", nil })
			assert.NoError(t, err)
			assert.Equal(t, first == nil, got == "first", "only a success is shared")
		})
	}
}

func TestOfferKeepsItsAge(t *testing.T) {
	ctx := New(t.Context())
	Offer(ctx, "a", Stamp{Version: 1}, "offered")
	Offer(ctx, "a", Stamp{Version: 1, At: time.Second}, "superfluous")
	got, found := Peek[string](ctx, "a", Stamp{Version: 1, At: maxAge - 1})
	assert.True(t, found)
	assert.Equal(t, "offered", got)

	for _, now := range []Stamp{{Version: 2}, {Version: 1, At: maxAge}} {
		_, found = Peek[string](ctx, "a", now)
		assert.False(t, found, now)
	}
}

func TestDecisionLeavesADisplay(t *testing.T) {
	display := ForDisplay(t.Context())
	Offer(display, "a", Stamp{}, "unlocked")
	decision := ForDecision(display)
	assert.False(t, IsDisplay(decision))
	_, found := Peek[string](decision, "a", Stamp{})
	assert.False(t, found)
	assert.Same(t, Of(decision), Of(ForDecision(decision)))
}

package tolerate

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestLogRepeatsAnErrorOnlyAfterAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		ctx := WithLog(t.Context(), slog.New(slog.NewTextHandler(&out, nil)))
		Log(ctx, "read", context.Canceled)
		assert.Empty(t, out.String())

		Log(ctx, "read", io.EOF)
		Log(ctx, "read", io.EOF)
		Log(ctx, "write", io.EOF)
		assert.Equal(t, 1, strings.Count(out.String(), `msg="cannot read" err=EOF`))
		assert.Contains(t, out.String(), "cannot write")

		time.Sleep(quietPeriod)
		Log(ctx, "read", io.EOF)
		assert.Equal(t, 2, strings.Count(out.String(), "cannot read"))
	})
}

func TestWarnOmitsAnswers(t *testing.T) {
	var warnings []api.Warning
	ctx := api.CollectWarnings(t.Context(), &warnings)
	for _, err := range []error{nil, api.NewError(api.KindNotFound, "missing"), api.NewError(api.KindOutOfScope, "foreign"), io.EOF} {
		Warn(ctx, "read", err)
	}
	assert.Equal(t, []api.Warning{{Code: api.WarnOther, Message: "cannot read: EOF"}}, warnings)
}

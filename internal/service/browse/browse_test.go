package browse

import (
	"context"
	"net"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/job"
)

type exitedJobs struct{ Jobs }

func (exitedJobs) Status(context.Context, string) (job.Report, error) {
	return job.Report{State: job.Exited}, nil
}

// openSilent adds a session whose job never answers.
func openSilent(ctx context.Context, all *Sessions, id string) error {
	conn, _ := net.Pipe()
	s := &session{ports: Ports{Jobs: exitedJobs{}}, id: id, turn: make(chan struct{}, 1), conn: conn}
	if err := all.add(s); err != nil {
		return err
	}
	all.publish(ctx, s)
	return nil
}

func TestIdleSessionsMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all Sessions
		for i := range maxSessions {
			require.NoError(t, openSilent(t.Context(), &all, strconv.Itoa(i)))
		}
		assert.Equal(t, api.KindBusy, api.KindOf(openSilent(t.Context(), &all, "more")))
		for range 2 {
			time.Sleep(idleLimit - time.Second)
			_, err := all.Check(t.Context(), api.FilesSessionRequest{Session: "0"})
			require.NoError(t, err)
		}
		assert.False(t, all.Abandoned(jobPrefix+"0"))
		assert.True(t, all.Abandoned(jobPrefix+"1"))
		require.NoError(t, openSilent(t.Context(), &all, "more"))
	})
}

func TestLongRequestEndsItsSessionOnlyWhenAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all Sessions
		require.NoError(t, openSilent(t.Context(), &all, "one"))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err := all.List(ctx, api.FilesListRequest{Session: "one", Path: "/"})
		assert.Equal(t, interrupted(), err)
		_, err = all.Check(t.Context(), api.FilesSessionRequest{Session: "one"})
		assert.Equal(t, interrupted(), err)
	})
}

package lease_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lease"
)

// changingSanlock answers each action of `sanlock client` with the present text, and counts the calls of gets.
type changingSanlock struct {
	table, states string
	asked         int
}

func (s *changingSanlock) Run(_ context.Context, cmd run.Cmd) (run.Result, error) {
	out := "daemon kvm-a\n"
	switch strings.Join(cmd.Argv(), " ") {
	case hostStatusLine:
		out = "lockspace lvm_vg_san\n" + table("1", "5", "2010", "2015", "2015", "10", "kvm-a") + s.table
	case getsLine:
		s.asked++
		out = "s lvm_vg_san:1:/dev/mapper/vg_san-lvmlock:0 \nh 1 gen 5 timestamp 2010 LIVE\n" + s.states
	}
	return run.Result{Stdout: []byte(out)}, nil
}

func TestStatesAreAskedForUnlessTheTableProvesThem(t *testing.T) {
	other := func(gen, timestamp, lastLive, state string) changingSanlock {
		return changingSanlock{
			table:  table("2", gen, timestamp, "2015", lastLive, "10", "kvm-b"),
			states: "h 2 gen " + gen + " timestamp " + timestamp + " " + state + "\n",
		}
	}
	live, dead, left := other("5", "1990", "1995", "LIVE"), other("5", "1000", "1001", "DEAD"), other("5", "0", "1001", "FREE")
	tests := map[string]struct {
		before, after changingSanlock
		later         time.Duration
		asks          bool
		want          model.HostState
	}{
		"has renewed":         {live, other("5", "2010", "2015", "LIVE"), 0, false, model.HostLive},
		"is dead for long":    {dead, dead, time.Hour, true, model.HostDead}, // this host's own renewal is overdue
		"is dead":             {dead, dead, 0, false, model.HostDead},
		"has stayed away":     {left, left, 0, false, model.HostDead},
		"has missed renewals": {live, other("5", "1990", "1900", "FAIL"), 0, true, model.HostFail},
		"was not checked":     {live, other("5", "1990", "1995", "DEAD"), 3 * time.Minute, true, model.HostDead},
		"has left":            {live, left, 0, true, model.HostDead},
		"has rejoined":        {dead, other("6", "2010", "2015", "LIVE"), 0, true, model.HostLive},
		"has returned":        {left, other("6", "2010", "2015", "LIVE"), 0, true, model.HostLive},
		"renews again":        {dead, other("5", "2010", "2015", "LIVE"), 0, true, model.HostLive},
		"was unknown":         {other("5", "1990", "1995", "UNKNOWN"), live, 0, true, model.HostLive},
		"is new":              {changingSanlock{}, live, 0, true, model.HostLive},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			sanlock := test.before
			now := 2016 * time.Second
			reader := lease.New(&sanlock, "/dev", func() time.Duration { return now })
			_, err := reader.Hosts(t.Context(), "vg_san")
			require.NoError(t, err)

			sanlock = test.after
			now += test.later
			hosts, err := reader.Hosts(t.Context(), "vg_san")
			require.NoError(t, err)
			assert.Equal(t, test.want, hosts[2].State)
			assert.True(t, hosts[1].Self)
			assert.Equal(t, test.asks, sanlock.asked > 0)
		})
	}
}

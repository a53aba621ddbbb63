package watchdog

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/san/lease"
)

func TestRule(t *testing.T) {
	for name, tc := range map[string]struct {
		conf                     string
		upgraded, armed, refused bool
	}{
		"armed":               {armed: true},
		"disabled by default": {conf: "# use_watchdog = 0\n", refused: true},
		"overridden":          {conf: "use_watchdog = 0\nuse_watchdog = 1\n", refused: true},
		"disabled on purpose": {conf: "our_host_name = a\nuse_watchdog = 0\n"},
		"upgraded":            {upgraded: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			require.NoError(t, os.MkdirAll(dir+"/etc/sanlock", 0o700))
			require.NoError(t, os.WriteFile(dir+"/etc/sanlock/sanlock.conf", []byte(tc.conf), 0o600))
			if tc.upgraded {
				require.NoError(t, os.WriteFile(dir+"/journal", nil, 0o600))
			}
			require.NoError(t, RequireIfNew(dir, dir+"/journal"))
			queries := 0
			rule := &Rule{Root: dir, StateDir: dir, Uptime: func() time.Duration { return time.Hour }}
			rule.Sanlock = func(context.Context) (lease.Daemon, error) {
				queries++
				return lease.Daemon{Running: true, UseWatchdog: tc.armed}, nil
			}
			for range 2 {
				if err := rule.Check(t.Context()); tc.refused {
					require.ErrorContains(t, err, "without a watchdog")
				} else {
					require.NoError(t, err)
					require.LessOrEqual(t, queries, 1)
				}
			}
		})
	}
}

func TestLateWatchdogIsRefusedAtEachStart(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, RequireIfNew(dir, dir+"/journal"))
	late := errors.New("too late")
	rule := &Rule{Root: dir, StateDir: dir, Uptime: func() time.Duration { return time.Hour }}
	rule.Sanlock = func(context.Context) (lease.Daemon, error) {
		return lease.Daemon{Running: true, UseWatchdog: true}, nil
	}
	rule.InTime = func(context.Context, lease.Daemon) error { return late }
	for range 2 {
		require.ErrorIs(t, rule.Check(t.Context()), late)
	}
}

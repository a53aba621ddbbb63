package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/base/run"
	"virtlvm/internal/config"
)

// fenceTimeout limits the fence_status program, which delays a guest start. fenceGrace is the wait
// after SIGTERM.
const (
	fenceTimeout = 10 * time.Second
	fenceGrace   = time.Second
)

// fenceStatus runs the configured program, if any, for a host. Exit code 0 means powered off, 1 means
// not powered off, and anything else is an error.
func (d *Daemon) fenceStatus(ctx context.Context, host string) (off bool, err error) {
	command := d.Config().Peers.FenceStatus
	if command == "" {
		return false, nil
	}
	return d.site.ask(ctx, d.outDir(), command, host, fenceTimeout)
}

// site runs the fence_status program. It starts no further instance for a host while one hangs, so that
// polling cannot accumulate processes.
type site struct {
	mu    sync.Mutex
	hangs map[string]<-chan struct{} // by host; closed when it has ended
}

func (s *site) ask(ctx context.Context, outDir, command, host string, timeout time.Duration) (off bool, err error) {
	s.mu.Lock()
	hangs := s.hangs[host]
	s.mu.Unlock()
	if hangs != nil {
		select {
		case <-hangs:
		default:
			return false, fmt.Errorf("the previous call of %s %s is still running", command, host)
		}
	}
	runner := run.NewExec(run.ExecOptions{Dirs: []string{filepath.Dir(command)}, OutDir: outDir, Grace: fenceGrace})
	res, err := runner.Run(ctx, run.Cmd{Name: filepath.Base(command), Args: []string{host}, Timeout: timeout})
	var late *run.TimeoutError
	var exit *run.ExitError
	switch {
	case errors.As(err, &late):
		s.mu.Lock()
		if s.hangs == nil {
			s.hangs = map[string]<-chan struct{}{}
		}
		s.hangs[host] = late.Done
		s.mu.Unlock()
	case errors.As(err, &exit) && res.ExitCode == 1:
		return false, nil
	}
	return err == nil, err
}

// members are the hosts of the VGs without lvmlockd, which no lockspace knows.
func members(cfg *config.Config) []string {
	all := slices.Concat(slices.Collect(maps.Values(cfg.Claims()))...)
	slices.Sort(all)
	return slices.Compact(all)
}

package cluster

import (
	"context"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/lockdriver"
	"virtlvm/internal/service/check"
)

// startLockspaces runs that loop for as long as the daemon lives.
func (d *Daemon) startLockspaces() {
	ctx, cancel := context.WithCancel(ctx)
	go func() { <-d.dead; cancel() }()
	go d.engine.StartLockspaces(ctx)
}

// configureLockDriver writes the files that name libvirt's lock driver. The fake libvirt does not read them.
func (h *Host) configureLockDriver(name string, gate bool) {
	s := &setup{Host: h}
	s.write(lockdriver.QEMUConf, "lock_manager = '"+name+"'\n")
	s.write("usr/lib64/libvirt/lock-driver/"+name+".so", "")
	if gate {
		s.write(lockdriver.ServiceLink, "")
	}
}

// setup is a host of the cluster with all that a check looks at outside of LVM.
type setup struct {
	*Host
	Sources check.Sources
	space   uint64
}

func (s *setup) write(path, text string) {
	path = filepath.Join(s.dir, path)
	require.NoError(s.c.T, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(s.c.T, os.WriteFile(path, []byte(text), 0o600))
}

// socket stands for the sockets of the daemon: a real one with the right mode.
func (s *setup) socket(path string) (fs.FileInfo, error) {
	mode := map[string]fs.FileMode{"virtlvm.sock": 0o660, "virtlvm-ro.sock": 0o666, "peer.sock": 0o600}[filepath.Base(path)]
	// A short path: that of a socket has 107 bytes at most.
	dir, err := os.MkdirTemp("", "s")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	at := filepath.Join(dir, "s")
	l, err := net.Listen("unix", at)
	if err != nil {
		return nil, err
	}
	defer func() { _ = l.Close() }()
	if err := os.Chmod(at, mode); err != nil {
		return nil, err
	}
	return os.Stat(at)
}

func (s *setup) report() []api.CheckResult {
	s.c.T.Helper()
	r, err := check.New(s.Sources, nil).Check(s.c.T.Context())
	require.NoError(s.c.T, err)
	return r.Results
}

// line is the result of one check.
func (s *setup) line(id string) api.CheckResult {
	s.c.T.Helper()
	for _, r := range s.report() {
		if r.ID == id {
			return r
		}
	}
	s.c.T.Fatalf("there is no check %s", id)
	return api.CheckResult{}
}

func (s *setup) path(name string) string { return filepath.Join(s.dir, name) }

func (s *setup) must(err error) {
	s.c.T.Helper()
	require.NoError(s.c.T, err)
}

func (s *setup) run(line string) {
	s.c.T.Helper()
	_, err := s.Run(strings.Fields(line)...)
	s.must(err)
}

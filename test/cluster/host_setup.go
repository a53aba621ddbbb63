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

// StartLockspaces runs that loop for as long as the daemon lives.
func (d *Daemon) StartLockspaces() {
	ctx, cancel := context.WithCancel(ctx)
	go func() { <-d.Dead; cancel() }()
	go d.Engine.StartLockspaces(ctx)
}

// ConfigureLockDriver writes the files that name libvirt's lock driver. The fake libvirt does not read them.
func (h *Host) ConfigureLockDriver(name string, gate bool) {
	s := &Setup{Host: h}
	s.Write(lockdriver.QEMUConf, "lock_manager = '"+name+"'\n")
	s.Write("usr/lib64/libvirt/lock-driver/"+name+".so", "")
	if gate {
		s.Write(lockdriver.ServiceLink, "")
	}
}

// Setup is a host of the cluster with all that a check looks at outside of LVM.
type Setup struct {
	*Host
	Sources check.Sources
	Space   uint64
}

// Write writes a file below the host's root.
func (s *Setup) Write(path, text string) {
	path = filepath.Join(s.Dir, path)
	require.NoError(s.Cluster.T, os.MkdirAll(filepath.Dir(path), 0o755))
	require.NoError(s.Cluster.T, os.WriteFile(path, []byte(text), 0o600))
}

// Socket stands for the sockets of the daemon: a real one with the right mode.
func (s *Setup) Socket(path string) (fs.FileInfo, error) {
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

// Results runs all checks.
func (s *Setup) Results() []api.CheckResult {
	s.Cluster.T.Helper()
	r, err := check.New(s.Sources, nil).Check(s.Cluster.T.Context())
	require.NoError(s.Cluster.T, err)
	return r.Results
}

// Line is the result of one check.
func (s *Setup) Line(id string) api.CheckResult {
	s.Cluster.T.Helper()
	for _, r := range s.Results() {
		if r.ID == id {
			return r
		}
	}
	s.Cluster.T.Fatalf("there is no check %s", id)
	return api.CheckResult{}
}

// Path returns the path of a file below the host's root.
func (s *Setup) Path(name string) string { return filepath.Join(s.Dir, name) }

// Must fails the test on an error.
func (s *Setup) Must(err error) {
	s.Cluster.T.Helper()
	require.NoError(s.Cluster.T, err)
}

// RunLine runs an LVM command line on the host.
func (s *Setup) RunLine(line string) {
	s.Cluster.T.Helper()
	_, err := s.Run(strings.Fields(line)...)
	s.Must(err)
}

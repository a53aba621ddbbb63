package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	guestset "virtlvm/internal/command/guest/set"
	"virtlvm/internal/config"
	"virtlvm/internal/engine"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/locking"
	"virtlvm/internal/engine/status"
	"virtlvm/internal/journal"
	"virtlvm/internal/libvirt/gate"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/peer/relay"
	"virtlvm/internal/san/lun"
	"virtlvm/internal/service/check"
	"virtlvm/internal/service/discards"
	"virtlvm/internal/service/monitor"
)

// checkTime bounds the checks of one host without a daemon.
const checkTime = 3 * time.Minute

// Check runs the checks without a daemon and writes the report as JSON: for `virtlvm
// check` where virtlvmd cannot be reached. It changes nothing, the database included.
func Check(configPath string, out io.Writer) error {
	if os.Geteuid() != 0 {
		return errors.New("-check must be run as root")
	}
	d := &Daemon{configPath: configPath}
	cfg, err := config.Load(configPath)
	if err != nil {
		cfg = config.Default() // the report includes the error
	}
	d.config.Store(cfg)
	if d.scratch, err = os.MkdirTemp("", "virtlvmd-check-"); err != nil {
		return fmt.Errorf("cannot create a directory for command output: %w", err)
	}
	defer func() { _ = os.RemoveAll(d.scratch) }() // a private temporary directory
	if err := d.assemble(nil, slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	defer d.peers.Close()
	ctx, cancel := context.WithTimeout(context.Background(), checkTime)
	defer cancel()
	report, err := d.checker.Check(ctx)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode([]api.CheckReport{report})
}

// newChecker wires the checks to this host. alone: without a daemon.
func (d *Daemon) newChecker(alone bool) *check.Checker {
	cfg := d.Config()
	sources := check.Sources{
		LVM: d.LVM, Leases: d.Leases, Engine: checkAPI(d.Engine), Guests: d.Guests, Resolver: d.Resolver,
		Peers: d.peers, Runner: d.Looks,
		Journal: func() (check.Journal, error) {
			return journal.Inspect(model.FileJournal.Path(cfg.Paths.StateDir))
		},
		Root: os.DirFS(filepath.Join("/", cfg.Paths.Root)), Proc: os.DirFS(cfg.Paths.Proc), Sys: os.DirFS(cfg.Paths.Sys),
		Have: haveIn(cfg.Paths.Tools), Stat: os.Stat, Version: d.askSocket, Space: space,
		Label: func(path string) (string, error) { return label(filepath.Join("/", cfg.Paths.Root, path)) },
		Alone: alone, Host: d.Host, BootID: d.BootID, Now: time.Now, Uptime: uptime,
		Pause:   func() { time.Sleep(2 * time.Second) },
		Scope:   func() []string { return d.Config().NamedVGs() },
		Members: func() map[string][]string { return d.Config().Claims() },
		Keep:    func() time.Duration { return d.Settings.Current().Journal.Keep },
		Config: func() error {
			_, err := config.Load(d.configPath)
			return err
		},
		RunDir: cfg.Paths.RunDir, StateDir: cfg.Paths.StateDir,
		BreakGlass: func() string {
			if !d.Engine.Settings().BreakGlass() {
				return ""
			}
			return cfg.Paths.BreakGlass
		},
		ProbeGate: func(ctx context.Context) (bool, error) {
			return gate.Probe(ctx, filepath.Join(cfg.Paths.Root, gate.SocketPath))
		},
		Ignored: lun.Host{Runner: d.Looks, Root: cfg.Paths.Root}.Ignored,
		InScope: func(vg string) bool { return d.Config().Scope.Includes(vg) },
		Spool:   d.CountSpool, Ports: d.Ports().Test,
		Untuned: func(ctx context.Context) check.GuestFindings { return guestset.Untuned(view.New(ctx), d.Deps()) },
		Transport: func(ctx context.Context) check.Transport {
			_, err := prereq.AddressIn(d.Config().Migration.Network, d.Host)
			if alone {
				return check.Transport{Network: err, TLS: d.Trust.Observe()}
			}
			return check.Transport{Network: err, TLS: d.Trust.Status(ctx)}
		},
	}
	if !alone { // the registry and the peers need the daemon
		sources.Registered, sources.Ties, sources.Differing = d.AuditRegistered, d.HardwareTies, d.DifferingDefinitions
		sources.Metadata = d.Metadata
		sources.ListsWithLVS = func() bool { return d.Config().LVM.ListWithLVS }
		sources.Timeouts = d.Timeouts.Survey
		sources.Settings = d.Settings.Survey
		sources.QEMUVersion = d.virt.QEMUVersion
		sources.Discards = d.Discards().Find
		sources.RunningDiscards = func(ctx context.Context) (discards.Report, error) {
			now, err := d.Guests.Recent()
			if err != nil {
				return discards.Report{}, err
			}
			return d.Discards().FindRunning(ctx, now)
		}
		sources.BootKeys = func(ctx context.Context) check.GuestFindings { return guestset.OutdatedBootKeys(ctx, d.Deps()) }
	}
	return check.New(sources, d.peers)
}

// checkSource turns failed checks into alarms.
func (d *Daemon) checkSource() monitor.Source {
	w := &check.Watcher{Checker: d.checker, Changed: d.Engine.Health.LastHandmade}
	return monitor.Source{Name: "checks", Pause: monitor.Rarely, Find: w.Find}
}

// haveIn returns a function that searches dirs, or the standard directories, for a program.
func haveIn(dirs []string) func(string) bool {
	if len(dirs) == 0 {
		dirs = []string{"/usr/sbin", "/usr/bin", "/sbin", "/bin"}
	}
	return func(name string) bool {
		for _, dir := range dirs {
			info, err := os.Stat(filepath.Join(dir, name))
			if err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o111 != 0 {
				return true
			}
		}
		return false
	}
}

// askSocket asks the daemon for its version, on the peer socket under this host's own name.
func (d *Daemon) askSocket(ctx context.Context, path string) error {
	const patience = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
		if err == nil && filepath.Base(path) == filepath.Base(api.PeerSocketPath) {
			if err = relay.Introduce(conn, d.Host); err != nil {
				err = errors.Join(err, conn.Close())
			}
		}
		return conn, err
	}}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://virtlvmd"+api.RouteVersion, nil)
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

func space(path string) check.Space {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return check.Space{Path: path, Err: fmt.Errorf("cannot determine the free space in %s: %w", path, err)}
	}
	s := check.Space{Path: path, Free: st.Bfree * uint64(st.Frsize), Files: st.Ffree} //nolint:gosec // sizes are not negative
	if st.Files == 0 {
		s.Files = ^uint64(0) // btrfs reports 0 for unlimited inodes
	}
	return s
}

// label is the SELinux context of a file.
func label(path string) (string, error) {
	buffer := make([]byte, 256)
	n, err := unix.Getxattr(path, "security.selinux", buffer)
	if err != nil {
		return "", err
	}
	return strings.TrimRight(string(buffer[:n]), "\x00"), nil
}

func checkAPI(e *engine.Engine) check.Engine {
	return struct {
		*status.Reporter
		*locking.ClaimBackend
		*activation.Operator
	}{e.Reporter, e.ClaimBackend, e.Operator}
}

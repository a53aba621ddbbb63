package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/peer"
	"virtlvm/internal/san/lease"
)

// sanlockConf names this host for the lockspaces (our_host_name, sanlock(8)), and so for
// its peers: a holder read from a lease has this name.
const sanlockConf = "/etc/sanlock/sanlock.conf"

// hostName is this host's name among its peers.
func hostName() (string, error) {
	// Tests and the demo run several hosts on one machine.
	if name := os.Getenv("VIRTLVM_HOST_NAME"); name != "" {
		return name, nil
	}
	if name := ourHostName(sanlockConf); name != "" {
		return name, nil
	}
	return os.Hostname()
}

// ourHostName returns our_host_name from a sanlock.conf, or "" if it is not set.
func ourHostName(path string) string {
	return lease.Settings(os.DirFS(filepath.Dir(path)), filepath.Base(path))["our_host_name"]
}

// newPeers creates the peer client without opening connections.
func (d *Daemon) newPeers(host string, log *slog.Logger) *peer.Peers {
	return peer.New(peer.Options{
		Self: func() string { return host },
		Discover: func(ctx context.Context) ([]string, error) {
			live, err := d.Engine.Cluster.LiveHosts(ctx)
			if len(live) > 0 {
				err = nil // 'virtlvm status' reports the unreadable lockspace
			}
			return append(live, members(d.Config())...), err
		},
		Observe: d.counters.called,
		Log:     log,
		Config: func() peer.Config {
			cfg := d.Config().Peers
			return peer.Config{
				Discover: cfg.Discover, Hosts: cfg.Hosts, SSHDir: cfg.SSHDir,
				ConnectTimeout: cfg.ConnectTimeout, CallTimeout: cfg.CallTimeout, Parallel: cfg.Parallel,
			}
		},
	})
}

// connectPeers logs in to the other hosts after the start, because a login takes longer than most commands. Hosts that boot
// together need a second or third attempt. More could make a site's intrusion prevention ban a host that has no key yet.
func (d *Daemon) connectPeers(ctx context.Context) {
	for _, pause := range []time.Duration{10 * time.Second, 20 * time.Second, time.Minute} {
		if !wait.Sleep(ctx, pause) {
			return
		}
		task.Do(ctx, func() { d.peers.Connect(ctx) })
	}
}

// transport implements holders.Peers.
type transport struct{ *peer.Peers }

func (t transport) Names(ctx context.Context) ([]string, error) {
	peers, err := t.List(ctx)
	names := make([]string, len(peers))
	for i, p := range peers {
		names[i] = p.Name
	}
	return names, err
}

func (t transport) Call(ctx context.Context, host, path string, in, out any) error {
	return t.Do(ctx, host, http.MethodPost, path, in, out)
}

// listPeers lists the other hosts.
func (d *Daemon) listPeers(ctx context.Context) (api.Peers, error) {
	peers, err := d.peers.List(ctx)
	if err != nil && !d.Engine.Signals.Ready() { // the first pass finds the lockspaces
		starting, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		if d.Engine.Signals.AwaitReady(starting) == nil {
			peers, err = d.peers.List(ctx)
		}
	}
	cfg := d.Config().Peers
	answer := api.Peers{
		Host: d.Host, Peers: peers, Known: d.Alarms.Known(), SSHDir: cfg.SSHDir,
		ConnectTimeout: cfg.ConnectTimeout, CallTimeout: cfg.CallTimeout, Discover: cfg.Discover,
	}
	if err != nil {
		answer.Problem = err.Error()
	}
	return answer, nil
}

// peerAllowed accepts a host that is configured or is alive in a local lockspace. A key alone is not
// sufficient after a host has left the cluster.
func (d *Daemon) peerAllowed(ctx context.Context, name string) error {
	if name == d.Host {
		return api.NewError(api.KindForbidden, name+" is this host's own name; correct --peer in authorized_keys, or rename the "+
			"calling host")
	}
	cfg := d.Config()
	if _, listed := cfg.Peers.Hosts[name]; listed || slices.Contains(members(cfg), name) {
		return nil
	}
	live, err := d.liveHosts(ctx, liveFor)
	// The host may have just joined, or this daemon may have just started.
	if !slices.Contains(live, name) && (err == nil || d.Engine.Signals.AwaitReady(ctx) == nil) {
		live, err = d.liveHosts(ctx, unknownHostFor)
	}
	switch {
	case slices.Contains(live, name):
		return nil
	case err != nil:
		return api.Errorf(api.KindLocking, "cannot determine whether %s is a cluster host: %v", name, err)
	}
	return api.Errorf(api.KindForbidden, "%s is not a live host in any lockspace of %s (live hosts: %s)", name, d.Host, strings.Join(live, ", "))
}

// forgetPeer deletes the keys of a removed host. The daemon's sandbox protects these files, so a transient unit does it.
func (d *Daemon) forgetPeer(ctx context.Context, host string) error {
	if d.platform.Units == nil { // otherwise the hosts are simulated, and have no keys
		args := []string{"--quiet", "--wait", "--pipe", "--collect", "virtlvm", "setup", "--forget-keys=" + host}
		if _, err := d.exec.Run(ctx, run.Cmd{Name: "systemd-run", Args: args, Timeout: time.Minute}); err != nil {
			return fmt.Errorf("cannot delete the keys of %s: %w", host, err)
		}
	}
	if _, listed := d.Config().Peers.Hosts[host]; listed {
		return fmt.Errorf("delete %s from [peers.hosts] in %s", host, d.configPath)
	}
	return nil
}

// alone explains why no guest can migrate from this host: there are no configured or live peers, or
// they cannot request its volumes. Otherwise it returns "".
func (d *Daemon) alone(ctx context.Context) string {
	cfg := d.Config()
	live, err := d.liveHosts(ctx, liveFor)
	if err != nil && len(live) == 0 {
		d.Log.Warn("the peer list is incomplete", "err", err)
	}
	if len(live) > 0 && err == nil && !slices.Contains(live, d.Host) {
		return "this host is not in the lockspace as " + d.Host + ", so other hosts cannot request its volumes; set our_host_name " +
			"or the corosync node name (see 'virtlvm check')"
	}
	names := append(slices.Collect(maps.Keys(cfg.Peers.Hosts)), members(cfg)...)
	if cfg.Peers.Discover {
		names = append(names, live...)
	}
	if !slices.ContainsFunc(names, func(name string) bool { return name != d.Host }) {
		return "no other host is up; see 'virtlvm host list'"
	}
	return ""
}

// liveFor is the cache lifetime of the live host list; querying sanlock is slow and requests come in
// bursts. unknownHostFor applies if the caller is not in the list.
const (
	liveFor        = 10 * time.Second
	unknownHostFor = time.Second
)

// liveHosts returns the live hosts of the lockspaces, cached for up to age. With an error, the list may
// be incomplete.
func (d *Daemon) liveHosts(ctx context.Context, age time.Duration) ([]string, error) {
	d.live.mu.Lock()
	defer d.live.mu.Unlock()
	if time.Since(d.live.at) < age {
		return d.live.names, d.live.more
	}
	names, err := d.Engine.Cluster.LiveHosts(ctx)
	if err == nil || len(names) > 0 {
		d.live.names, d.live.more, d.live.at = names, err, time.Now()
	}
	return names, err
}

// libvirtURI returns the non-interactive qemu+ssh URI for another host, based on its peer address.
func (d *Daemon) libvirtURI(ctx context.Context, host string) (string, error) {
	all, err := d.peers.List(ctx)
	for _, p := range all {
		if p.Name != host {
			continue
		}
		t, err := api.ParseTarget(p.URL)
		if t.Socket != "" && d.platform.LibvirtURI != nil {
			return d.platform.LibvirtURI(host), nil
		}
		if err != nil || t.Socket != "" {
			return "", api.Errorf(api.KindBadRequest, "the address of host %s (%s) cannot be used for libvirt; "+
				"specify a libvirt URI with --uri", host, p.URL)
		}
		return "qemu+" + t.String() + "/system?no_tty=1", nil
	}
	if err != nil {
		return "", api.Errorf(api.KindLocking, "cannot determine whether %s is a cluster host: %v", host, err)
	}
	return "", api.Errorf(api.KindNotFound, "unknown host %s; see %s", host, api.Advise("virtlvm host list"))
}

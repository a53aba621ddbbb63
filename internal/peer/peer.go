// Package peer calls the daemons of other hosts through ssh and the relay, or through a Unix socket
// in tests. It discovers hosts, pools connections, verifies protocol versions and identities, and
// distinguishes unsent requests from those with an unknown outcome.
//
// Errors from a remote daemon are wrapped in *RemoteError. Others are a one-line *api.Error:
//
//	unreachable  the request was not sent, as to a release before api.OldestPeer, or a query received no response
//	unknown      a modifying request may have been received; query the host again
//	unsupported  the protocol versions are incompatible
//	forbidden    the host has an unexpected name, or knows this host by a different name
package peer

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
)

// Sources of a peer entry.
const (
	FromConfig  = "config"
	FromSanlock = "sanlock"
)

// Config contains the reloadable settings; see [peers] in virtlvm.toml(5).
type Config struct {
	Discover       bool
	Hosts          map[string]string // name -> URL, see api.ParseTarget
	SSHDir         string
	ConnectTimeout time.Duration
	CallTimeout    time.Duration
	Parallel       int
}

// Options configure New.
type Options struct {
	// Self is this host's name among its peers. Empty: not known, and no peer is called.
	Self func() string
	// Config is called for each request.
	Config func() Config
	// Discover lists the live hosts of the lockspaces by their names in sanlock; this host
	// may be among them. May be nil.
	Discover func(context.Context) ([]string, error)
	// Observe, if set, is called after each request and Probe.
	Observe func(name string, took time.Duration, err error)
	Log     *slog.Logger
}

// Peers are the other hosts. Safe for concurrent use.
type Peers struct {
	Options

	mu     sync.Mutex
	closed bool
	links  map[string]*link // by name
}

// New returns a client without opening a connection.
func New(o Options) *Peers { return &Peers{Options: o, links: map[string]*link{}} }

// List returns the other hosts, sorted by name. If Discover fails, it returns the error along with the
// configured hosts.
func (p *Peers) List(ctx context.Context) ([]api.Peer, error) {
	cfg, self := p.Config(), p.Self()
	found := map[string]api.Peer{}
	for name, url := range cfg.Hosts {
		found[name] = api.Peer{Name: name, URL: url, From: FromConfig}
	}
	var err error
	if cfg.Discover && p.Discover != nil {
		var names []string
		names, err = p.Discover(ctx)
		for _, name := range names {
			// sanlock accepts any name. Skip those that are not safe to pass to ssh.
			if _, listed := found[name]; !listed && api.CheckHostName(name) == nil {
				found[name] = api.Peer{Name: name, URL: DiscoveredURL(name), From: FromSanlock}
			}
		}
	}
	delete(found, self)
	peers := make([]api.Peer, 0, len(found))
	for _, name := range slices.Sorted(maps.Keys(found)) {
		peers = append(peers, found[name])
	}
	if err != nil {
		err = fmt.Errorf("cannot list the hosts of the lockspaces: %w", err)
	}
	return peers, err
}

// Names returns the sorted names of the other hosts. If discovery fails, it logs the error and returns
// the configured hosts.
func (p *Peers) Names(ctx context.Context) []string {
	peers, err := p.List(ctx)
	if err != nil {
		p.Log.Warn("the peer list is incomplete", "err", err)
	}
	names := make([]string, len(peers))
	for i, peer := range peers {
		names[i] = peer.Name
	}
	return names
}

// Address returns a peer's network name or address, or "" if it is unknown or uses a local socket.
func (p *Peers) Address(name string) string {
	target, err := p.target(name, p.Config())
	if err != nil {
		return ""
	}
	return target.Host
}

// DiscoveredURL is where a host is reached that [peers] hosts does not list.
func DiscoveredURL(name string) string { return api.Target{User: "root", Host: name}.String() }

// target returns the address of a host.
func (p *Peers) target(name string, cfg Config) (api.Target, error) {
	if err := api.CheckHostName(name); err != nil {
		return api.Target{}, api.NewError(api.KindBadRequest, "cannot reach a peer: "+err.Error())
	}
	switch self := p.Self(); {
	case self == "" || api.CheckHostName(self) != nil:
		return api.Target{}, api.Errorf(api.KindUnreachable, "cannot reach %s: this host has no valid name (%q); "+
			"run %s to set our_host_name", name, self, api.Advise("virtlvm setup"))
	case self == name:
		return api.Target{}, api.NewError(api.KindBadRequest, "cannot reach "+name+" as a peer: it is this host")
	}
	url, listed := cfg.Hosts[name]
	if !listed {
		if !cfg.Discover {
			return api.Target{}, api.Errorf(api.KindNotFound, "%s is not a peer; add it to peers.hosts in virtlvm.toml", name)
		}
		url = DiscoveredURL(name)
	}
	target, err := api.ParseTarget(url)
	if err != nil {
		return api.Target{}, api.Errorf(api.KindBadRequest, "cannot reach %s: %v; correct peers.hosts in virtlvm.toml", name, err)
	}
	return target, nil
}

// link returns or creates the connection pool for a host, replacing it if the address or settings have
// changed.
func (p *Peers) link(name string) (*link, error) {
	cfg := p.Config()
	target, err := p.target(name, cfg)
	if err != nil {
		return nil, err
	}
	want := where{
		name: name, self: p.Self(), target: target,
		sshDir: cfg.SSHDir, connect: cfg.ConnectTimeout,
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, api.NewError(api.KindUnreachable, "cannot reach "+name+": virtlvmd is stopping")
	}
	l, ok := p.links[name]
	if ok && l.where == want {
		return l, nil
	}
	if ok {
		l.retire()
	}
	l = newLink(want)
	p.links[name] = l
	return l, nil
}

func (p *Peers) observe(name string, began time.Time, err error) {
	if p.Observe != nil {
		p.Observe(name, time.Since(began), err)
	}
}

// Close rejects further calls. Calls in progress continue until they finish or time out. Connections
// close in the background within seconds.
func (p *Peers) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, l := range p.links {
		l.retire()
	}
	p.links = map[string]*link{}
}

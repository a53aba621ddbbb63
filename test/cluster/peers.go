package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/peer"
	"virtlvm/internal/peer/hosts"
)

// Net transports a peer request and its response. The error is an *api.Error.
type Net interface {
	Call(ctx context.Context, from, to, path string, body []byte) (answer []byte, err error)
}

// peers is the peer transport of one daemon process.
type peers struct{ d *Daemon }

// Peers returns the transport through which the daemon calls other hosts.
func (d *Daemon) Peers() api.Caller { return peers{d} }

// Call implements env.Peers.
func (p peers) Call(ctx context.Context, host, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	if p.d.c.FaultOf(ctx, "peer "+path) != nil {
		return Unreachable(host)
	}
	if err := p.checkReleases(host); err != nil {
		return err
	}
	var answer []byte
	err = Around(ctx, p.d, "call", host+" "+path, func() error {
		answer, err = p.d.c.net().Call(ctx, p.d.Host.Name, host, path, body)
		return err
	})
	if err != nil {
		return err
	}
	return json.Unmarshal(answer, out)
}

func (c *Cluster) net() Net {
	if net := c.Net.Get(); net != nil {
		return net
	}
	return direct{c}
}

// direct is a network without delay.
type direct struct{ c *Cluster }

// Direct returns a network without delay.
func (c *Cluster) Direct() Net { return direct{c} }

func (n direct) Call(ctx context.Context, from, to, path string, body []byte) ([]byte, error) {
	host, known := n.c.Hosts[to]
	if cut := n.c.Cut.Get(); !known || cut != nil && cut(from, to, path) {
		return nil, Unreachable(to)
	}
	work, back := n.c.child(view.With(ctx, nil), path+" on "+to)
	answer, err := host.Serve(work, from, path, body)
	back()
	if lost := n.c.Lost.Get(); lost != nil && lost(from, to, path) {
		return nil, BrokenOff(to)
	}
	return answer, err
}

// Unreachable returns the error of a call to a host that does not answer.
func Unreachable(host string) error {
	return api.NewError(api.KindUnreachable, fmt.Sprintf("cannot reach %s: no answer", host))
}

// BrokenOff is the error for a request that was sent and not answered.
func BrokenOff(host string) error {
	return api.NewError(api.KindUnknown, fmt.Sprintf("%s may or may not have done it: the connection broke off", host))
}

// Serve handles a request from another host, like the peer socket of virtlvmd.
func (h *Host) Serve(ctx context.Context, from, path string, body []byte) ([]byte, error) {
	d := h.Daemon()
	if _, off := os.Stat(h.Virt.RunDir()); d == nil && off == nil && h.Cluster.Options.Patience > 0 {
		// systemd keeps the socket open, so a client waits while the daemon restarts.
		waiting, done := context.WithTimeout(ctx, 5*time.Second)
		d = h.reach(waiting)
		done()
	}
	if d == nil {
		return nil, Unreachable(h.Name)
	}
	type result struct {
		data []byte
		err  error
	}
	answered := make(chan result, 1)
	ctx, end := context.WithCancel(ctx)
	defer end() // ends the handler when the daemon is killed
	go func() {
		select {
		case <-d.Serving:
		case <-d.Dead:
		}
		d.alive()
		var r result
		r.data, r.err = h.Answer(path)(d.handle(ctx, from, path, body))
		d.at(ctx, Point{Kind: "answer", What: path})
		answered <- r
	}()
	select {
	case r := <-answered:
		return r.data, r.err
	case <-d.Dead:
	case <-ctx.Done():
	}
	return nil, BrokenOff(h.Name)
}

// PreviousRelease is the value of Host.Release for 0.6.0, from which a rolling upgrade must work.
const PreviousRelease = "d95dcc59"

// handle passes a request to its route, unless the host's release lacks it.
func (d *Daemon) handle(ctx context.Context, from, path string, body []byte) (any, error) {
	routes, release := d.routes, d.Host.Release.Get()
	if d.c.Commands.Get() != nil { // a test changes their dependencies at any time
		routes = d.Node.PeerRoutes()
	}
	features := api.Features()
	earlier := api.Version{
		Commit: release, Host: d.Host.Name, Extends: true, Features: features[:slices.Index(features, api.FeatureHostFailures)],
	}
	i := slices.IndexFunc(routes, func(r api.PeerRoute) bool { return r.Path == path })
	if i < 0 || release != "" && routes[i].Feature != "" && !earlier.Has(routes[i].Feature) {
		return nil, api.NewError(api.KindNotFound, "no route "+path)
	}
	if release != "" && path == api.CallFeature.Path {
		var feature string
		err := json.Unmarshal(body, &feature)
		return earlier.Has(feature), err
	}
	answer, err := routes[i].Handle(ctx, from, func(q any) error { return json.Unmarshal(body, q) })
	if hello, ok := answer.(api.Hello); ok && release != "" {
		hello.Version = earlier
		return hello, err
	}
	return answer, err
}

// Answer encodes the result of a handler.
func (h *Host) Answer(path string) func(any, error) ([]byte, error) {
	return func(answer any, err error) ([]byte, error) {
		if tamper := h.Cluster.Tamper.Get(); err == nil && tamper != nil {
			answer, err = tamper(path, answer)
		}
		if err != nil {
			return nil, &peer.RemoteError{Peer: h.Name, Err: &api.Error{Kind: api.KindOf(err), Message: err.Error(), Usage: api.UsageOf(err)}}
		}
		return json.Marshal(answer)
	}
}

// Names implements holders.Peers.
func (p peers) Names(context.Context) ([]string, error) {
	var names []string
	for name := range p.d.c.Hosts {
		if name != p.d.Host.Name {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// Group implements holders.Peers.
func (p peers) Group(names []string) hosts.Group { return hosts.Group{Names: names} }

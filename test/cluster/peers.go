package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/peer"
)

// Net carries a request from one host to another and back. The error is an *api.Error.
type Net interface {
	Call(ctx context.Context, from, to, path string, body []byte) (answer []byte, err error)
}

// peers are the other hosts as one life of a daemon reaches them, under its host's name.
type peers struct{ d *Daemon }

// Call implements env.Peers.
func (p peers) Call(ctx context.Context, host, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	var answer []byte
	err = around(ctx, p.d, "call", host+" "+path, func() error {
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
	return direct{c: c}
}

// direct is a network without delay.
type direct struct {
	c *Cluster
	// routes lists what a host serves in addition to the engine's routes; may be nil.
	routes func(*Host) []api.PeerRoute
}

func (n direct) Call(ctx context.Context, from, to, path string, body []byte) ([]byte, error) {
	host, known := n.c.Hosts[to]
	if cut := n.c.Cut.Get(); !known || cut != nil && cut(from, to, path) {
		return nil, unreachable(to)
	}
	work, back := n.c.child(view.With(ctx, nil), path+" on "+to)
	var routes []api.PeerRoute
	if n.routes != nil {
		routes = n.routes(host)
	}
	answer, err := host.serve(work, from, path, body, routes...)
	back()
	if lost := n.c.Lost.Get(); lost != nil && lost(from, to, path) {
		return nil, brokenOff(to)
	}
	return answer, err
}

func unreachable(host string) error {
	return api.NewError(api.KindUnreachable, fmt.Sprintf("cannot reach %s: no answer", host))
}

// brokenOff is a request that has left and whose answer did not come.
func brokenOff(host string) error {
	return api.NewError(api.KindUnknown, fmt.Sprintf("%s may or may not have done it: the connection broke off", host))
}

// serve takes a request of another host, as virtlvmd does on its peer socket.
func (h *Host) serve(ctx context.Context, from, path string, body []byte, routes ...api.PeerRoute) ([]byte, error) {
	d := h.Daemon()
	if _, off := os.Stat(h.Virt.RunDir()); d == nil && off == nil && h.c.o.Patience > 0 {
		// The socket is systemd's: who comes while the daemon is started again waits.
		waiting, done := context.WithTimeout(ctx, 5*time.Second)
		d = h.reach(waiting)
		done()
	}
	if d == nil {
		return nil, unreachable(h.Name)
	}
	type result struct {
		data []byte
		err  error
	}
	answered := make(chan result, 1)
	ctx, end := context.WithCancel(ctx)
	defer end() // whoever waits in a daemon that has been killed waits no longer
	go func() {
		select {
		case <-d.serving:
		case <-d.dead:
		}
		d.alive()
		var r result
		routes = append(d.engine.Engine.PeerRoutes(), routes...)
		if !h.ancient.Load() {
			routes = append(d.registry.PeerRoutes(), routes...)
		}
		if path == api.CallHello.Path && !slices.ContainsFunc(routes, func(r api.PeerRoute) bool { return r.Path == path }) {
			r.data, r.err = h.answer(path)(api.Hello{Version: api.Version{Version: "1.2.4", Host: h.Name, Extends: true, Features: api.Features()}, Now: h.c.Now().Add(h.ahead.Get()), BootID: h.bootID()}, nil)
		} else if i := slices.IndexFunc(routes, func(r api.PeerRoute) bool { return r.Path == path }); i >= 0 {
			r.data, r.err = h.answer(path)(routes[i].Handle(ctx, from, func(q any) error { return json.Unmarshal(body, q) }))
		} else {
			r.data, r.err = h.answer(path)(nil, api.NewError(api.KindNotFound, "no route "+path))
		}
		d.at(ctx, Point{Kind: "answer", What: path})
		answered <- r
	}()
	select {
	case r := <-answered:
		return r.data, r.err
	case <-d.dead:
	case <-ctx.Done():
	}
	return nil, brokenOff(h.Name)
}

// answer makes what goes back of what the engine said.
func (h *Host) answer(path string) func(any, error) ([]byte, error) {
	return func(answer any, err error) ([]byte, error) {
		if tamper := h.c.Tamper.Get(); err == nil && tamper != nil {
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

// Each implements holders.Peers.
func (p peers) Each(ctx context.Context, names []string, fn func(context.Context, string) error) map[string]error {
	results := map[string]error{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, name := range names {
		all.Go(func() {
			err := fn(ctx, name)
			mu.Lock()
			defer mu.Unlock()
			results[name] = err
		})
	}
	all.Wait()
	return results
}

package daemon

import (
	"context"
	"io"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/daemon/server"
)

// console answers api.RouteGuestConsole, and the routes by which other hosts pass it on.
func (d *Daemon) console(ctx context.Context, q api.ConsoleRequest) (io.ReadWriteCloser, error) {
	ctx, cancel := context.WithTimeout(view.New(ctx), time.Minute)
	defer cancel()
	k := d.Deps()
	if !server.FromPeer(ctx) {
		g, err := k.Lookup().Resolve(ctx, q.Guest)
		if err == nil {
			err = g.CheckLocated()
		}
		if err != nil {
			return nil, err
		}
		if q.Guest = g.Name; g.Running() && g.Host != d.Host {
			return d.remoteConsole(ctx, g.Host, q)
		}
	}
	delegate, isDelegated := command.DelegateOf(ctx)
	if !isDelegated {
		return d.localConsole(ctx, q, "")
	}

	check := func(ctx context.Context) error { return deps.GuardOf(k).CheckConsole(ctx, delegate) }
	return k.Consoles.Open(ctx, check, func() (io.ReadWriteCloser, error) { return d.localConsole(ctx, q, delegate.Guest) })
}

func (d *Daemon) remoteConsole(ctx context.Context, host string, q api.ConsoleRequest) (io.ReadWriteCloser, error) {
	if delegate, isDelegated := command.DelegateOf(ctx); isDelegated {
		return d.peers.DelegatedConsole(ctx, host, api.DelegatedConsole{ConsoleRequest: q, Delegate: delegate})
	}
	return d.peers.Console(ctx, host, q)
}

// localConsole opens the console of a guest that runs on this host. uuid, unless it is empty, is the one that the guest must have.
func (d *Daemon) localConsole(ctx context.Context, q api.ConsoleRequest, uuid string) (io.ReadWriteCloser, error) {
	switch dom, runs, err := d.Deps().Local().Find(q.Guest); {
	case tolerate.Failed(err):
		return nil, err
	case !runs:
		return nil, api.Errorf(api.KindInUse, "guest %s is not running; start it with %s",
			q.Guest, api.Advise("virtlvm guest start %s", q.Guest))
	case uuid != "" && dom.UUID != uuid:
		return nil, access.Denied("another guest has the name %s on %s; see %s", q.Guest, d.Host, api.Advise("virtlvm list"))
	case q.VNC:
		return d.virt.Display(ctx, dom.UUID)
	default:
		return d.virt.Serial(ctx, dom.UUID, q.Force)
	}
}

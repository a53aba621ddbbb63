package daemon

import (
	"context"
	"io"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
	"virtlvm/internal/daemon/server"
)

// console answers api.RouteGuestConsole and api.RoutePeerConsole.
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
			return d.peers.Console(ctx, g.Host, q)
		}
	}
	switch dom, runs, err := k.Local().Find(q.Guest); {
	case tolerate.Failed(err):
		return nil, err
	case !runs:
		return nil, api.NewError(api.KindInUse, "guest "+q.Guest+" is not running; start it with "+
			api.Advise("virtlvm guest start %s", q.Guest))
	case q.VNC:
		return d.virt.Display(ctx, dom.UUID)
	default:
		return d.virt.Serial(ctx, dom.UUID, q.Force)
	}
}

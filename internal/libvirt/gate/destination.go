package gate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
)

const (
	// announceTimeout bounds the attempt to tell the source over the network, while the guest is paused.
	announceTimeout = time.Second
	markRetry       = 500 * time.Millisecond
)

// admitArrival makes sure that the source of a migration can find out about the guest's first resume here. a may be nil.
func (g *Gate) admitArrival(ctx context.Context, guest Guest, a *Arrival) error {
	if a == nil || a.Resumed {
		return nil
	}
	if !a.Mark.IsZero() {
		if err := g.announce(ctx, guest, a); err != nil {
			return err
		}
	}
	return g.noteResumed(guest)
}

func (g *Gate) noteResumed(guest Guest) error {
	return g.Store.UpdateArrival(guest.UUID, func(a *Arrival) { a.Resumed = true })
}

// announce prefers the daemons, which need milliseconds, to a change of the VG's metadata.
func (g *Gate) announce(ctx context.Context, guest Guest, a *Arrival) error {
	asking, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	verdict, err := g.Ask(asking, api.HookCall{Op: api.OpArrive, Guest: guest.Name, UUID: guest.UUID})
	if err == nil && !verdict.Allow {
		return errors.New(verdict.Message)
	}
	if err == nil && verdict.Announced {
		return nil
	}
	g.Log.Info("the source of a migration was not reached, so the SAN records the takeover", "guest", guest.Name, "from", a.Peer)
	if err := g.setMark(ctx, a.Mark); err != nil {
		return fmt.Errorf("cannot resume guest %s: its source %s does not respond, and volume group %s cannot be tagged instead (%w); "+
			"restore either connection and try again", guest.Name, a.Peer, a.Mark.VG, err)
	}
	return nil
}

// setMark retries, because another host may hold the VG's lock.
func (g *Gate) setMark(ctx context.Context, m Mark) error {
	deadline := time.Now().Add(g.Patience)
	for {
		_, err := g.Runner.Run(ctx, m.command("--addtag"))
		if err == nil || !time.Now().Before(deadline) || !wait.Sleep(ctx, markRetry) {
			return err
		}
	}
}

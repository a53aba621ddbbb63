package gate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/libvirt/running"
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
	if a.Mark.IsZero() {
		return g.noteResumed(guest)
	}
	if err := g.Store.UpdateArrival(guest.UUID, func(a *Arrival) { a.Announced = true }); err != nil {
		return err
	}
	if err := g.announce(ctx, guest, a); err != nil {
		return err
	}
	return g.noteResumed(guest)
}

// noteFailedResume follows a Release, which libvirt also sends if QEMU has refused or never got the command to resume. The status
// file shows that no such command is under way, but libvirt continues if it cannot write that. The proof that the guest has not
// run is therefore the kernel's: no vCPU has woken since the resume was admitted.
func (g *Gate) noteFailedResume(guest Guest) error {
	state, err := g.Store.Read(guest.UUID)
	if err != nil || state.Arrival == nil || !state.Arrival.Resumed || state.Arrival.CPUs == "" {
		return err
	}
	status, err := running.ReadSummary(g.StatusDir, guest.Name)
	if err != nil {
		return err
	}
	finishing := status.Job.Async == running.JobIn && status.Job.Phase == "finish3"
	stillPaused := status.State == "paused" && status.Reason == "migration"
	if !finishing || !stillPaused {
		return nil
	}
	cpus, err := g.QEMU.SleepingCPUs(guest)
	if err != nil || cpus != state.Arrival.CPUs {
		return err
	}
	return g.Store.UpdateArrival(guest.UUID, func(a *Arrival) { a.Resumed = false })
}

// noteResumed precedes the first resume. It refuses that of a QEMU which has exited, because nothing could prove afterwards that
// it has not run.
func (g *Gate) noteResumed(guest Guest) error {
	cpus, err := g.QEMU.SleepingCPUs(guest)
	if errors.Is(err, ErrExited) {
		return fmt.Errorf("cannot resume guest %s: %w", guest.Name, err)
	}
	if err != nil {
		g.Log.Warn("the source of a migration will stay paused if the resume fails", "guest", guest.Name, "err", err)
	}
	return g.Store.UpdateArrival(guest.UUID, func(a *Arrival) {
		if !a.Resumed {
			a.CPUs = cpus
		}
		a.Resumed = true
	})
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

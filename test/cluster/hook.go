package cluster

import (
	"context"
	"os"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/test/fakevirt"
)

// Hook imitates hooks/qemu in process, including spooling and break-glass mode.
func (h *Host) Hook(ctx context.Context, fc fakevirt.HookCall) fakevirt.HookResult {
	if spy := h.Cluster.Spy.Get(); spy != nil {
		spy(h.Name, fc)
	}
	call := api.HookCall{
		Guest: fc.Guest, Op: fc.Op, SubOp: fc.SubOp, Extra: fc.Extra, XML: fc.XML, Bypassed: h.BreakGlass.Load(), Stamp: h.Stamp(),
	}
	if fc.Op == "release" && h.HidesReasons.Load() {
		h.hiddenReason.Store(&fc.Extra)
		call.Extra = "-"
	}
	if h.Cluster.Options.Tamper != nil {
		h.Cluster.Options.Tamper(h, &call)
	}
	if fc.Op == "prepare" {
		h.Cluster.prepare(h.Name, call.XML)
	}
	verdict, told := h.Tell(ctx, call)
	switch {
	case told && !verdict.Allow && api.Verdicting(fc.Op) && !call.Bypassed:
		return fakevirt.HookResult{Code: 1, Stderr: "virtlvm: " + verdict.Message + "\n"}
	case told:
		if h.Cluster.Granted != nil && len(verdict.XML) > 0 {
			h.Cluster.Granted(h.Name, fc.Guest, verdict.XML)
		}
		return fakevirt.HookResult{Stdout: string(verdict.XML)}
	case api.Verdicting(fc.Op) && !call.Bypassed:
		return fakevirt.HookResult{Code: 1, Stderr: "virtlvm: cannot start " + fc.Guest + ": virtlvmd cannot be reached\n"}
	case api.Verdicting(fc.Op):
		return fakevirt.HookResult{}
	}
	if d, err := domain.Parse(call.XML); err == nil {
		call.UUID = d.UUID
	}
	call.XML = nil
	h.mu.Lock()
	h.spool = append(h.spool, call)
	h.mu.Unlock()
	return fakevirt.HookResult{}
}

// Tell sends a hook call to the daemon and returns the verdict, or false if there was none. It retries once if the
// daemon dies during a call that needs a verdict.
func (h *Host) Tell(ctx context.Context, call api.HookCall) (verdict api.HookVerdict, told bool) {
	if h.Cluster.Options.Patience > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, h.Cluster.Options.Patience)
		defer cancel()
	}
	verdict, told, broken := h.tellOnce(ctx, call)
	if broken && api.Verdicting(call.Op) {
		verdict, told, _ = h.tellOnce(ctx, call)
	}
	return verdict, told
}

func (h *Host) tellOnce(ctx context.Context, call api.HookCall) (_ api.HookVerdict, told, broken bool) {
	d := h.reach(ctx)
	if d == nil {
		return api.HookVerdict{}, false, false
	}
	work, back := h.Cluster.child(ctx, "hook "+call.Op)
	answer := make(chan api.HookVerdict, 1)
	go func() {
		verdict := d.Engine.Hook(work, call)
		d.at(work, Point{Kind: "answer", What: call.Op})
		answer <- verdict
	}()
	select {
	case verdict := <-answer:
		back()
		return verdict, true, false
	case <-d.Dead:
		broken = true
	case <-ctx.Done():
	}
	h.Cluster.pause(ctx, "hook "+call.Op+" gives up")
	return api.HookVerdict{}, false, broken
}

func (c *Cluster) pause(ctx context.Context, what string) {
	if c.Pause != nil {
		c.Pause(ctx, what)
	}
}

// reach waits until a daemon accepts requests, like a client of a socket that systemd keeps open.
func (h *Host) reach(ctx context.Context) *Daemon {
	for {
		h.mu.Lock()
		d, up := h.daemon, h.up
		h.mu.Unlock()
		if d == nil && h.Cluster.Options.Patience == 0 {
			return nil
		}
		var dead, serving <-chan struct{}
		if d != nil {
			up, dead, serving = nil, d.Dead, d.Serving
		}
		select {
		case <-serving:
			h.Cluster.pause(ctx, "hook reaches the daemon")
			return d
		case <-dead:
		case <-up:
		case <-ctx.Done():
			h.Cluster.pause(ctx, "hook finds no daemon")
			return nil
		}
	}
}

// Stamp returns the stamp that a hook call would have now.
func (h *Host) Stamp() api.Stamp {
	return api.Stamp{
		BootID: h.BootID(), UptimeMillis: h.uptime().Milliseconds() / 10 * 10,
		LibvirtdPID: os.Getpid(), LibvirtdStart: h.libvirtdStart(),
	}
}

// Spooled returns the hook calls that wait for the daemon.
func (h *Host) Spooled() []api.HookCall {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.spool)
}

// SetSpool replaces the hook calls that wait for the daemon.
func (h *Host) SetSpool(calls []api.HookCall) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.spool = slices.Clone(calls)
}

// AddToSpool adds hook calls that wait for the daemon.
func (h *Host) AddToSpool(calls []api.HookCall) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.spool = append(h.spool, calls...)
}

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"virtlvm/test/san"
)

// storm runs the prepare hook of many guests at once against a slow lvchange.
func (b *bench) storm(ctx context.Context) error {
	guests, all, err := b.fleet("storm", b.plan.storm)
	if err != nil {
		return err
	}
	if err := b.freshDaemon(ctx); err != nil {
		return err
	}
	b.a.tools.lvchangeDelay.Store(int64(3 * time.Second))
	before := b.a.programs()["lvchange"]
	refusals := make([]error, len(guests))
	var hooks sync.WaitGroup
	for i, g := range guests {
		hooks.Go(func() { _, refusals[i] = b.a.hook(ctx, b.program("hook/qemu"), g, "prepare", "begin", "-") })
	}
	hooks.Wait()
	calls := b.a.programs()["lvchange"] - before
	b.a.tools.lvchangeDelay.Store(0)
	if err := ctx.Err(); err != nil {
		return err
	}
	refused := 0
	for i, g := range guests {
		if refusals[i] != nil {
			if refused++; refused == 1 {
				b.note("first refusal: %q", refusals[i])
			}
		} else if err := b.a.isOn(g); err != nil {
			return err
		}
	}
	b.atMost(fmt.Sprintf("storm_%d_refused", len(guests)), float64(refused), "", 0)
	b.atMost(fmt.Sprintf("storm_%d_lvchange_calls", len(guests)), float64(calls), "", 5)
	return errors.Join(b.stopDaemons(), b.a.off(ctx, all))
}

// fleet creates n guests with one new volume each. all lists the volumes of all of them.
func (s *stage) fleet(prefix string, n int) (guests []*guest, all *guest, err error) {
	all = &guest{}
	for i := range n {
		name := fmt.Sprint(prefix, i)
		if _, err := s.san.AddLV(sharedVG, san.LVSpec{Name: name, Size: 4 << 20}); err != nil {
			return nil, nil, err
		}
		lv := sharedVG + "/" + name
		g, err := s.newGuest(name, i, disk("block", "/dev/"+lv, 0))
		if err != nil {
			return nil, nil, err
		}
		g.lvs, all.lvs = []string{lv}, append(all.lvs, lv)
		guests = append(guests, g)
	}
	return guests, all, nil
}

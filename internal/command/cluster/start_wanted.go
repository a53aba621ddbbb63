package cluster

import (
	"context"
	"fmt"
	"time"

	"virtlvm/internal/base/lazy"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/wait"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/san/lease"
)

// The marks that cluster.start leaves in the records of HA guests.

const (
	// parallelMarks is the number of records that are changed at once, and so share LVM commands.
	parallelMarks = 64
	// recordPatience is how long the removal of a starter waits for a locked record.
	recordPatience = 10 * time.Second
)

func isWanted(e registration.Entry) bool { return e.Guest != nil && e.Guest.Run.Wanted }

func hasStarter(e registration.Entry) bool {
	return e.Guest != nil && e.Guest.Run.Starter != registration.Host{}
}

// isLeftToRestart reports whether any host may start a guest automatically.
func isLeftToRestart(e registration.Entry) bool {
	return isWanted(e) && e.Guest.HA != nil && !hasStarter(e)
}

// selectRegistered calls a function for the guests that have HA or a starter, with their present records, and returns those
// for which it is true.
func (k start) selectRegistered(
	ctx context.Context, moves []bulk.Move, selects func(bulk.Move, registration.Entry) bool,
) (selected []bulk.Move) {
	isSelected := make([]bool, len(moves))
	env.Do(parallelMarks, len(moves), func(i int) {
		e, _ := k.Registry.Lookup(moves[i].UUID)
		if e.Guest == nil || (e.Guest.HA == nil && !hasStarter(e)) {
			return
		}
		tolerate.Log(ctx, "read a guest record again", k.Registry.Reread(ctx, e.Volume.VG, e.UUID)) // a change reads it under the lock
		e, _ = k.Registry.Lookup(e.UUID)
		if e.Guest != nil {
			isSelected[i] = selects(moves[i], e)
		}
	})
	for i, m := range moves {
		if isSelected[i] {
			selected = append(selected, m)
		}
	}
	return selected
}

func (k start) leftToRestart(ctx context.Context, moves []bulk.Move) []bulk.Move {
	return k.selectRegistered(ctx, moves, func(_ bulk.Move, e registration.Entry) bool { return isLeftToRestart(e) })
}

// want marks the HA guests among moves as wanted, and returns those that are. With asStarter, their restart waits for this host.
func (k start) want(ctx context.Context, moves []bulk.Move, asStarter bool) []bulk.Move {
	hosts := lazy.Values(func() (map[string]map[string]lease.Host, error) { return k.Engine.Hosts(ctx) })
	return k.selectRegistered(ctx, moves, func(m bulk.Move, e registration.Entry) bool {
		if isLeftToRestart(e) {
			return true
		}
		joined, unread := hosts()
		tolerate.Log(ctx, "read the hosts of a lockspace", unread) // mark needs only that of the record
		err := k.mark(ctx, m, tableOf(joined, e.Volume.VG), asStarter)
		if asStarter {
			tolerate.Log(ctx, "mark a guest as wanted", err) // it matters only if the start fails
		} else {
			tolerate.Warn(ctx, "leave guest "+m.Guest+" to the automatic restart", err)
		}
		e, _ = k.Registry.Lookup(e.UUID)
		return err == nil && isWanted(e) && e.Guest.HA != nil
	})
}

// tableOf returns the hosts of one lockspace by ID.
func tableOf(joined map[string]map[string]lease.Host, vg string) map[int]lease.Host {
	table := map[int]lease.Host{}
	for _, byVG := range joined {
		if h, isListed := byVG[vg]; isListed {
			table[h.ID] = h
		}
	}
	return table
}

func (k start) mark(ctx context.Context, m bulk.Move, table map[int]lease.Host, asStarter bool) error {
	var starter registration.Host
	patience := recordPatience
	if asStarter {
		patience = 0
		self, err := k.ownEntry(table)
		if err != nil {
			return err
		}
		starter = self
	}

	return k.changeRun(ctx, m.UUID, patience, func(run *registration.Run) {
		lost, _ := run.Host.Lost(table)
		mayRun := run.Open && !lost
		hasStartedSince := !run.Started.Equal(m.Starts[inRecord])
		if !mayRun && !hasStartedSince {
			run.Want(starter)
		}
	})
}

// ownEntry identifies this host in a lockspace.
func (k start) ownEntry(table map[int]lease.Host) (registration.Host, error) {
	for id, h := range table {
		if h.Self {
			return registration.Host{Name: k.Host, ID: id, Generation: h.Gen}, nil
		}
	}
	return registration.Host{}, fmt.Errorf("%s has not joined the lockspace of the record", k.Host)
}

// withdraw undoes the marks that still have this host as their starter.
func (k start) withdraw(ctx context.Context, moves []bulk.Move) {
	k.selectRegistered(ctx, moves, func(m bulk.Move, e registration.Entry) bool {
		if e.Guest.Run.Starter.Name != k.Host {
			return false
		}
		err := k.changeRun(ctx, m.UUID, recordPatience, func(run *registration.Run) {
			if run.Starter.Name == k.Host {
				run.Unwant()
			}
		})
		tolerate.Warn(ctx, "record that guest "+m.Guest+" stays off", err)
		return true
	})
}

// changeRun changes the run in a guest's record. It waits for a while if the record is locked.
func (k start) changeRun(ctx context.Context, uuid string, patience time.Duration, change func(*registration.Run)) error {
	deadline := k.Now().Add(patience)
	for {
		err := k.Registry.Change(ctx, uuid, func(guest *registration.Guest) error {
			change(&guest.Run)
			return nil
		})
		if !record.Locked(err) || !k.Now().Before(deadline) || !wait.Sleep(ctx, time.Second) {
			return err
		}
	}
}

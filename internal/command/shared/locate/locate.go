// Package locate asks the live hosts which guests they run, and what a start or stop must know beyond package lookup.
package locate

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
)

// Locator asks the hosts about guests.
type Locator struct{ deps.Deps }

// Members are the live hosts, including this one. With an error, there may be more.
type Members struct {
	Names []string
	Err   error
}

// LiveHosts returns the hosts that are alive.
func (k Locator) LiveHosts(ctx context.Context) Members {
	names, err := k.Engine.LiveHosts(ctx)
	if !slices.Contains(names, k.Host) {
		names = append(names, k.Host)
	}
	return Members{names, err}
}

// Check refuses a host that the user has named, unless it is alive.
func (m Members) Check(host string) error {
	if slices.Contains(m.Names, host) {
		return nil
	}
	return api.Errorf(api.KindNotFound, "host %q is unknown or down; the live hosts are %s", host, strings.Join(m.Names, ", "))
}

// SavedOn returns the hosts that have a managed-save image of a guest from which it can resume. The record of a
// registered guest rules out outdated images, and speaks for a host that does not answer.
func (k Locator) SavedOn(ctx context.Context, name string, w lookup.Answers) []string {
	hosts := w.WithImage()
	e, _ := k.Registry.Lookup(name)
	if e.Guest == nil {
		return hosts
	}
	if len(hosts) == 0 && e.Guest.Run.SavedOn() == "" { // the hook reads the record again
		return hosts
	}
	k.Registry.RescanFor(ctx, name)
	e, _ = k.Registry.Lookup(name)
	if e.Guest == nil || e.Guest.Run.Host.Name == "" {
		return hosts
	}
	last := e.Guest.Run.Host.Name
	there, answered := w.On(last)
	isSavedByRecord := !answered && e.Guest.Run.SavedOn() != ""
	if there.Saved || isSavedByRecord {
		return []string{last}
	}
	return nil
}

// Query identifies a guest by UUID if that is known.
func Query(name, uuid string) lookup.Query {
	if uuid == "" {
		return lookup.Query{Name: name}
	}
	return lookup.Query{UUID: uuid}
}

// Ask returns the copy of one host, or the zero Copy.
func (k Locator) Ask(ctx context.Context, host string, q lookup.Query) (lookup.Copy, error) {
	copies, err := k.Lookup().Ask(ctx, host, q)
	if len(copies) == 0 {
		return lookup.Copy{}, err
	}
	return copies[0], err
}

package definition

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
)

// Change is an operation for Editor.Edit. Each has a constructor.
type Change struct {
	needs lockNeed
	reach reach
	// make changes this host's copy. It returns the request that does the same on another host, or nil if they need not be told.
	make func(ctx context.Context, e Editor, g Guest) (*request, error)
	// delegable, if set, is the request that lets the host which runs the guest make the change instead.
	delegable *request
	// isBestEffort turns a failure to store or spread the change into a warning.
	isBestEffort bool
}

// reach says who learns of a change.
type reach int

const (
	allHosts   reach = iota
	recordOnly       // the other copies of an unregistered guest stay as they are
	thisHost
)

// Tentative limits a change to this host's copy. It is for a command that keeps the lock, and completes or reverts the change
// with a later edit.
func (c Change) Tentative() Change {
	c.reach = thisHost
	c.delegable = nil
	return c
}

// Unsent leaves the copies of an unregistered guest on other hosts as they are.
func (c Change) Unsent() Change {
	c.reach = recordOnly
	return c
}

// WhereverItRuns makes a change even if the guest runs on another host. It is for a command on a volume.
func (c Change) WhereverItRuns() Change {
	c.needs.follows = true
	return c
}

// Current is this host's definition of a guest, as read under the lock.
type Current struct {
	Domain *domain.Domain
	XML    []byte // it can contain passwords
}

// Settings changes settings and devices. decide derives the edit from the current definition, or returns nil to leave it alone.
// It runs outside the guest's turn, so it may look the guest up. It runs again if the definition changes meanwhile.
func Settings(decide func(Current) (*domainedit.Edit, error)) Change {
	return Change{needs: exclusive, make: func(ctx context.Context, e Editor, g Guest) (*request, error) {
		for range maxAttempts {
			made, err := e.trySettings(ctx, g, decide)
			if !errors.Is(err, ErrChanged) {
				return made, err
			}
		}
		return nil, ErrChanged
	}}
}

func (e Editor) trySettings(ctx context.Context, g Guest, decide func(Current) (*domainedit.Edit, error)) (*request, error) {
	now, err := e.current(g)
	if err != nil {
		return nil, err
	}
	edit, err := decide(now)
	if err != nil || edit == nil {
		return nil, err
	}
	edited, err := edit.Apply(now.XML)
	if err != nil {
		return nil, err
	}
	edited, err = e.Finish(ctx, edited)
	if err != nil {
		return nil, err
	}

	made := &request{Edit: edit}
	if isSame(now.XML, edited) { // the other hosts may still lack it
		return made, nil
	}
	return made, e.Local.Change(ctx, g.UUID, func(t *Turn) error { return t.Replace(ctx, now.Domain.Name, now.XML, edited) })
}

func (e Editor) current(g Guest) (Current, error) {
	dom, err := e.Lookup.Definition(g.Name, g.UUID)
	if err != nil {
		return Current{}, err
	}
	if dom == nil {
		return Current{}, api.Errorf(api.KindNotFound, "guest %s is no longer defined on %s; see %s",
			g.Name, e.Lookup.Name, api.Advise("virtlvm list"))
	}
	doc, err := e.Lookup.Document(dom.Name)
	if err != nil {
		return Current{}, err
	}
	dom, err = domain.Parse(doc) // so that both describe the same moment
	return Current{Domain: dom, XML: doc}, err
}

// Caches enlarges the metadata caches of disks, which are given in bytes by target.
func Caches(sizes map[string]int64) Change {
	return followWith(request{Edit: &domainedit.Edit{Tuning: domainedit.Tuning{Caches: sizes, CacheOnly: true}}})
}

// Backing declares the chain of a disk, top first. A definition that has another top image there stays as it is.
func Backing(target string, chain []api.Image) Change {
	return followWith(request{Disks: map[string][]api.Image{target: chain}, SameTop: true})
}

// Layers describes a guest after its disks have got other top images.
type Layers struct {
	// Disks are the backing chains by target, top first. A disk that a host has replaced with an unrelated one is kept.
	Disks map[string][]api.Image
	// Definition and State replace those of the guest, if Definition is set. This host then defines the guest if it does not yet.
	Definition string
	State      gueststate.Bundle
	// OnlyWith, if not empty, limits that to a definition with one of these images.
	OnlyWith []string
	// KeepState, if not empty, is the label under which the replaced state files are kept.
	KeepState string
}

func (l Layers) request() request {
	return request{Disks: l.Disks, Definition: l.Definition, State: l.State, OnlyWith: l.OnlyWith, KeepState: l.KeepState}
}

// Switch points a guest at other layers, as a snapshot, revert or restore does.
func Switch(to Layers) Change { return followWith(to.request()) }

// Switched is Switch for the other hosts, after this one has been changed with Define.
func Switched(to Layers) Change {
	made := to.request()
	return Change{needs: following, make: func(context.Context, Editor, Guest) (*request, error) { return &made, nil }}
}

// followWith returns the change that applies a request on every host.
func followWith(r request) Change {
	change := Change{needs: following, make: func(ctx context.Context, e Editor, g Guest) (*request, error) {
		return &r, e.apply(ctx, r.about(g), true)
	}}
	if r.Definition == "" {
		change.delegable = &r
	}
	return change
}

// Define gives this host a whole definition, which it finishes first.
func Define(doc []byte) Change {
	return inTurn(func(ctx context.Context, e Editor, t *Turn, _ Guest) error { return e.define(ctx, t, doc) }).Tentative()
}

// Undefine removes this host's copy of a guest that has moved to another host, or whose creation has failed.
func Undefine() Change {
	change := inTurn(func(ctx context.Context, _ Editor, t *Turn, _ Guest) error { return t.Undefine(ctx) }).Tentative()
	change.needs = lockNeed{}
	return change
}

// Moved follows the move of a volume or file. repoint changes the source of a disk in the definition that it is given, unless
// libvirt has done so at a pivot. files are images that the move has created, which only a volume shows by itself. Moves update the
// other copies of an unregistered guest themselves.
func Moved(repoint func(*Turn, *domain.Domain) error, files ...string) Change {
	change := inTurn(func(ctx context.Context, e Editor, t *Turn, g Guest) error {
		dom, err := e.Lookup.Definition(g.Name, g.UUID)
		if dom == nil {
			return err
		}
		if err := repoint(t, dom); err != nil {
			return err
		}
		return e.refinish(ctx, t, dom, files...)
	}).Unsent()
	change.isBestEffort = true
	return change
}

// inTurn returns a change that no request can describe, so only the record can pass it on.
func inTurn(do func(context.Context, Editor, *Turn, Guest) error) Change {
	return Change{needs: following, make: func(ctx context.Context, e Editor, g Guest) (*request, error) {
		return &request{}, e.Local.Change(ctx, g.UUID, func(t *Turn) error { return do(ctx, e, t, g) })
	}}
}

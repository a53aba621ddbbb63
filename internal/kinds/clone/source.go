package clone

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/domain"
	"virtlvm/internal/domain/derive"
	"virtlvm/internal/kinds/kit"
)

// source is the guest that is cloned.
type source struct {
	*domain.Domain
	xml []byte
}

func (s source) digest() string { return fmt.Sprintf("%x", sha256.Sum256(s.xml)) }

// readSource reads the definition of a guest that is shut off on this host.
func (k guestClone) readSource(name string) (s source, err error) {
	dom, running, err := k.FindGuest(name)
	if err != nil {
		return s, err
	}
	if err := checkShutOff(name, k.Host, api.GuestAnswer{Present: running, Saved: dom.Saved}); err != nil {
		return s, err
	}
	if s.xml, err = os.ReadFile(filepath.Join(k.Dirs.Definitions, dom.Name+".xml")); err == nil {
		s.Domain, err = domain.Parse(s.xml)
	}
	if err != nil {
		return s, kit.Undetermined("cannot read the definition of guest %s on %s: %v", name, k.Host, err)
	}
	return s, nil
}

// plannedSource is readSource for an accepted command.
func (k guestClone) plannedSource(p plan) (source, error) {
	s, err := k.readSource(p.Guest)
	if err == nil && s.digest() != p.Digest {
		err = changed("the definition of guest " + p.Guest)
	}
	return s, err
}

func changed(what string) error {
	return kit.InUse("%s changed after the command was submitted; repeat the command", what)
}

func checkShutOff(guest, host string, state api.GuestAnswer) error {
	switch {
	case state.Present:
		return kit.InUse("guest %s is running on %s; shut it down before you clone it", guest, host)
	case state.Saved:
		return kit.InUse("guest %s has a managed-save image on %s, so its disks are not consistent; start it and shut it down before you clone it", guest, host)
	}
	return nil
}

// checkHosts verifies on all live hosts that the source is shut off and that no guest has the new name. It reports an
// unreachable host, as api.KindUnknown, only if no other host objects.
func (k guestClone) checkHosts(ctx context.Context, src source, name string) error {
	taken := func(host string) error {
		return kit.InUse("guest %s already exists on %s; choose another name", name, host)
	}
	if _, _, err := k.FindGuest(name); err == nil || api.KindOf(err) != api.KindNotFound {
		return cmp.Or(err, taken(k.Host))
	}
	hosts, unknown := k.Engine.LiveHosts(ctx)
	for _, host := range slices.DeleteFunc(hosts, func(h string) bool { return h == k.Host }) {
		var named, original api.GuestAnswer
		err := k.Peers.Call(ctx, host, api.RoutePeerGuest, api.GuestQuery{Name: name}, &named)
		if err == nil {
			err = k.Peers.Call(ctx, host, api.RoutePeerGuest, api.GuestQuery{UUID: src.UUID}, &original)
		}
		if err != nil {
			unknown = fmt.Errorf("%s: %w", host, err)
		}
		if named.Present || named.Defined {
			return taken(host)
		}
		if err := checkShutOff(src.Name, host, original); err != nil {
			return err
		}
	}
	if unknown != nil {
		return kit.Undetermined("cannot determine whether another host has a guest named %s: %v; see 'virtlvm host list'", name, unknown)
	}
	return nil
}

// definition returns the XML of the new guest.
func (p plan) definition(src source) ([]byte, error) {
	g := derive.Guest{Name: p.Name, UUID: p.UUID, Disks: map[string]derive.Disk{}}
	for _, d := range p.Disks {
		g.Disks[d.Target] = derive.Disk{Device: kit.Device(d.To), Format: d.Format, SameChain: !d.Overlay && d.Copy.Bytewise()}
	}
	doc, err := derive.Definition(src.xml, g)
	if err != nil {
		return nil, kit.Unsupported("cannot clone guest %s: %v", src.Name, err)
	}
	return doc, nil
}

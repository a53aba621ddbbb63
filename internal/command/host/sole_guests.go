package host

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/command/shared/bulk"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
)

// A guest that is not registered, and that only one host defines, is unavailable while that host is down, and is lost with it.

// definedOnOthers returns the UUIDs of the guests that the hosts other than one define. A host that does not answer defines none.
func definedOnOthers(ctx context.Context, d deps.Deps, host string) map[string]bool {
	all, err := d.Lookup().Everywhere(ctx, lookup.Query{Brief: true})
	tolerate.Log(ctx, "list the guests of all hosts", err) // more guests are named then
	defined := map[string]bool{}
	for _, c := range all.Copies {
		if c.Defined && c.Host != host {
			defined[c.UUID] = true
		}
	}
	return defined
}

// warnSoleGuests names the guests that only this host defines, in one warning for each remedy. It omits those that will migrate,
// which their destinations define.
func (k drain) warnSoleGuests(ctx context.Context, moves []bulk.Move) {
	defined, err := k.Definitions()
	tolerate.Warn(ctx, "check for guests that only "+k.Host+" defines", err)
	defined = slices.DeleteFunc(slices.Clone(defined), func(dom *domain.Domain) bool {
		migrates := slices.ContainsFunc(moves, func(m bulk.Move) bool { return m.UUID == dom.UUID && m.To != "" })
		return migrates || k.Registry.Registered(dom.UUID)
	})
	if len(defined) == 0 {
		return
	}

	elsewhere := definedOnOthers(ctx, k.Deps, k.Host)
	var registrable, others []string
	for _, dom := range defined {
		if elsewhere[dom.UUID] {
			continue
		}
		disks, refusal := membership.Base{Deps: k.Deps}.ExclusiveDisks(ctx, dom)
		if refusal == nil && len(disks) > 0 {
			registrable = append(registrable, dom.Name)
		} else {
			others = append(others, dom.Name)
		}
	}

	if len(registrable) > 0 {
		api.Warn(ctx, api.WarnPlacement, k.Host, "%s; to define one on all hosts, run %s",
			k.onlyHere(registrable), api.Advise("virtlvm guest register %s", registrable[0]))
	}
	if len(others) > 0 {
		api.Warn(ctx, api.WarnPlacement, k.Host,
			"%s; they cannot be registered, so run %s for each, with --to-vg if that host cannot access its disks",
			k.onlyHere(others), api.Advise("virtlvm guest move %s --to-host HOST", others[0]))
	}
}

func (k drain) onlyHere(guests []string) string {
	return fmt.Sprintf("only %s defines these guests, which cannot start while it is down, and are lost if it is removed: %s",
		k.Host, strings.Join(guests, ", "))
}

// warnSoleGuests names the guests that vanish with a host, according to the last report of its definitions.
func (k remove) warnSoleGuests(ctx context.Context, host string) {
	guests, err := profile.In(k.Dirs.State).Guests(host)
	if err != nil {
		tolerate.Warn(ctx, "check for guests that only "+host+" defines", err)
		return
	}
	if guests == nil {
		api.Warn(ctx, api.WarnNotChecked, host, "%s has never reported its guests to %s, so any that only it defines is lost unnamed; "+
			"%s then lists its disks as unattached", host, k.Host, api.Advise("virtlvm vg space"))
		return
	}

	elsewhere := definedOnOthers(ctx, k.Deps, host)
	deleted := k.Engine.CachedTagged(model.TagDeleted + host)
	for _, guest := range guests {
		wasDeleted := slices.ContainsFunc(deleted, func(record model.Volume) bool { return record.HasTag(model.TagRecord + guest.UUID) })
		if wasDeleted || elsewhere[guest.UUID] || k.Registry.Registered(guest.UUID) {
			continue
		}
		name := guest.Name
		if len(guest.Volumes) == 0 {
			api.Warn(ctx, api.WarnState, host,
				"guest %s is lost with %s, which alone defines it and has its disks; if it has a backup, run %s",
				guest.Name, host, message.Restore(name))
			continue
		}
		api.Warn(ctx, api.WarnState, host, "guest %s is lost with %s, which alone defines it, but its volumes stay: %s; "+
			"to keep it, start that host and run %s before the removal, or define it from a backup with %s, "+
			"or build it again from its system disk with %s and %s",
			guest.Name, host, strings.Join(guest.Volumes, ", "), api.Advise("virtlvm guest register %s", name),
			api.Advise("virtlvm backup restore %s --keep-disks", name), api.Advise("virtlvm volume template VOLUME"),
			api.Advise("virtlvm guest create %s --image VOLUME", name))
	}
}

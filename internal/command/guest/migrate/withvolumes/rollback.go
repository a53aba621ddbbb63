package withvolumes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// rollBack removes the copies after a failure, unless they may contain the guest's latest data.
func (k Mover) rollBack(ctx context.Context, c command.Command, p Plan, v command.Verdict, there usage) (command.Verdict, error) {
	tags, err := k.readSources(ctx, c, p)
	if err != nil {
		return v, err
	}
	dom, _, err := k.Local().Find(p.Guest)
	gone := deps.IsNotFound(err)
	if err != nil && !gone {
		return v, err
	}
	// The record of a registered guest brings the destination's definition here.
	followed := slices.ContainsFunc(p.disks(), func(im image) bool { return refersTo(dom, im.Copy) })
	switch {
	case len(tags.retired) > 0, there.Defined && (gone || followed):
		return k.commit(ctx, c, p, deps.Done("guest %s is defined on %s with the copies of its disks", p.Guest, p.To))
	case gone: // a start decides about the sources
		v.Reason += p.leftovers()
		return v, nil
	case there.Written:
		return deps.NotYet("guest %s may have run on both %s and %s, each with its own disks; stop and undefine it on the host whose disks "+
			"you do not want (unregister it first, if it is registered), and the command will finish", p.Guest, p.From, p.To), nil
	case there.Running:
		return deps.NotYet("guest %s still uses the incomplete copies on %s", p.Guest, p.To), nil
	}
	if len(tags.leaving) > 0 && !k.stayed(p) {
		if err := k.checkNotMovedOn(ctx, p); err != nil {
			return v, err
		}
	}
	note, err := callDiscard.Do(ctx, k.peers(), p.To, p.request(c))
	if err != nil {
		return v, err
	}
	v.Reason += "; the guest keeps its disks on " + p.From + note
	return v, keepSources(ctx, k.Deps, p.leaving(c), tags.leaving)
}

// checkNotMovedOn fails if a third host has the guest with the copies, as it may after a long absence of this one.
func (k Mover) checkNotMovedOn(ctx context.Context, p Plan) error {
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: p.UUID})
	if err != nil {
		return err
	}
	copied := func(d lookup.Disk) bool {
		return slices.ContainsFunc(p.disks(), func(im image) bool { return slices.Contains(d.Layers, im.Copy.name()) })
	}
	for _, c := range all.Copies {
		if slices.ContainsFunc(c.Disks, copied) {
			return deps.InUse("guest %s uses the copies on %s; undefine it on %s, and the command will finish", p.Guest, c.Host, p.From)
		}
	}
	return all.Err()
}

// leftovers names the copies that a failed command has not removed.
func (p Plan) leftovers() string {
	var names []string
	for _, im := range p.Images {
		if !im.Copy.Exists {
			names = append(names, im.Copy.name())
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("; copies that are marked as incomplete may remain on %s: %s; delete them there unless the guest uses them", p.To, strings.Join(names, ", "))
}

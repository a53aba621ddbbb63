package hosting

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// drain implements host.drain on the host that is drained.
type drain struct{ batch }

// Place implements deps.Command.
func (drain) Place(_ context.Context, a api.DrainArgs) (string, error) { return placeOn(a.Host) }

// Plan implements deps.Command.
func (k drain) Plan(ctx context.Context, a api.DrainArgs) (command.Plan, error) {
	p, err := k.newPlan(a.Host, a.Parallel, a.AutoConverge)
	if err != nil {
		return command.Plan{}, err
	}
	if _, err := k.Placement().Mark.Read(); err != nil {
		return command.Plan{}, deps.Unsupported("%v", err)
	}
	live := k.members(ctx)
	hosts := slices.DeleteFunc(slices.Clone(live.names), func(host string) bool { return host == k.Host })
	if a.To == k.Host {
		return command.Plan{}, deps.BadRequest("cannot drain %s to itself; specify another host with --to-host", a.To)
	} else if a.To != "" {
		if err := live.check(a.To); err != nil {
			return command.Plan{}, err
		}
		hosts = []string{a.To}
	}
	running, err := k.runningHere()
	if err != nil {
		return command.Plan{}, err
	}
	var candidates []*candidate
	var asked []placement.Guest
	for _, name := range slices.Sorted(maps.Keys(running)) {
		c := &candidate{move: move{PlannedGuest: api.PlannedGuest{Guest: name, From: k.Host}, UUID: running[name]}, index: len(asked)}
		definition, err := k.examine(c)
		if err != nil {
			c.Reason = deps.OneLine(err.Error())
			p.Moves = append(p.Moves, c.move)
			continue
		}
		candidates, asked = append(candidates, c), append(asked, placement.Guest{Name: name, Definition: definition})
	}
	k.assign(ctx, p, k.Placement().Survey(ctx, k.Peers, hosts, asked...), candidates, a.To != "")
	for _, c := range candidates {
		p.Moves = append(p.Moves, c.move)
	}
	return p.plan()
}

// runningHere maps the names of the guests that may be running on this host to their UUIDs.
func (k drain) runningHere() (map[string]string, error) {
	snap, err := k.Guests.Observe()
	if err != nil {
		return nil, deps.Undetermined("cannot determine which guests are running on %s: %v", k.Host, err)
	}
	active := map[string]string{}
	for _, g := range snap.ByUUID {
		if g.Alive != running.Gone {
			active[g.Name] = g.UUID
		}
	}
	for _, u := range snap.Unknown {
		active[u.Name] = u.UUID
	}
	return active, nil
}

// candidate is a guest that needs a destination.
type candidate struct {
	move
	index    int // in the survey
	allowed  []string
	accepted string // the last destination for which the migration was planned successfully
}

// examine returns the live definition of a guest, or why no host could receive it.
func (k drain) examine(c *candidate) ([]byte, error) {
	g, err := k.Local().Running(c.Guest)
	if err != nil {
		return nil, err
	}
	dom, err := domain.ParseStatus(g.XML)
	if err != nil {
		return nil, err
	}
	if len(dom.MigrationBlockers) > 0 {
		return nil, errors.New(strings.Join(dom.MigrationBlockers, "; "))
	}
	if n, _ := domain.CountSnapshots(filepath.Join(k.Dirs.Metadata, "snapshot"), c.Guest); n > 0 {
		return nil, errors.New("libvirt does not migrate a guest with its own snapshots; see 'virsh snapshot-delete'")
	}
	defined, err := k.Local().Defined(c.Guest)
	if err != nil {
		return nil, err
	}
	c.Persistent = defined != nil
	c.allowed = k.AllowedHosts(c.UUID)
	return liveDefinition(g.XML)
}

// liveDefinition returns the <domain> element of a status document.
func liveDefinition(status []byte) ([]byte, error) {
	for d, depth := xml.NewDecoder(bytes.NewReader(status)), 0; ; {
		begin := d.InputOffset()
		token, err := d.Token()
		if e, ok := token.(xml.StartElement); ok {
			if depth++; depth > 1 {
				if err = d.Skip(); e.Name.Local == "domain" {
					return status[begin:d.InputOffset()], err
				}
			}
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read its status file: %w", err)
		}
	}
}

// assign chooses destinations, for the largest guest first, and has guest.migrate check them. A refusal rules out
// that destination for that guest, and the choice is repeated.
func (k drain) assign(ctx context.Context, p batchPlan, survey placement.Survey, all []*candidate, named bool) {
	for _, host := range survey {
		for _, c := range all {
			if c.Memory = max(c.Memory, host.Fits[c.index].Memory); named && host.Outdated {
				host.Fits[c.index] = placement.Fit{}
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *candidate) int { return cmp.Compare(b.Memory, a.Memory) })
	for {
		survey.Reset()
		var unchecked []*candidate
		for _, c := range all {
			if c.choose(survey); c.To != "" && c.To != c.accepted {
				unchecked = append(unchecked, c)
			}
		}
		if len(unchecked) == 0 {
			return
		}
		inParallel(len(unchecked), func(i int) {
			c := unchecked[i]
			there, err := k.ask(ctx, c.To, query(c.Guest, c.UUID))
			if err == nil {
				err = k.preview(ctx, p, c.move)
			}
			if err != nil {
				survey.Host(c.To).Fits[c.index].Problems = []string{err.Error()}
				return
			}
			c.accepted, c.Temporary = c.To, c.Persistent && !there.Defined
		})
	}
}

func (c *candidate) choose(survey placement.Survey) {
	choice := survey.Choose(c.index, c.allowed)
	survey.Promise(c.index, choice.Host)
	c.To, c.Hosts, c.Reason = choice.Host, choice.Hosts, "no destination: "+choice.String()
	for _, v := range choice.Hosts {
		if v.Host == c.To {
			c.Reason = v.Reason
		}
	}
}

// recordDrain keeps the guests of an earlier drain, so that a restore brings back all of them.
func recordDrain(mark *placement.Mark, p batchPlan, now time.Time) {
	if mark.Drained.IsZero() {
		mark.Drained = now
	}
	for _, m := range p.Moves {
		if m.To != "" {
			mark.Guests = slices.DeleteFunc(mark.Guests, func(g placement.Moved) bool { return g.UUID == m.UUID })
			mark.Guests = append(mark.Guests, placement.Moved{Name: m.Guest, UUID: m.UUID, To: m.To, Temporary: m.Temporary})
		}
	}
}

// Finish implements deps.Command. The drain has succeeded only if every guest has migrated and none has arrived.
func (k drain) Finish(ctx context.Context, c command.Command, p batchPlan, _ command.Status) (command.Verdict, error) {
	t, err := k.tally(ctx, c, p)
	if err != nil {
		return command.Verdict{}, err
	}
	running, err := k.runningHere()
	if err != nil {
		return command.Verdict{}, err
	}
	k.forget(c, p)
	if err := k.writeMark(p); err != nil {
		return deps.NotDone("cannot drain %s: %v", p.Host, err), nil
	}
	for name := range running {
		t.failed[name] = cmp.Or(t.failed[name], "it started or arrived during the drain")
	}
	var moved []string
	for _, m := range t.moved {
		moved = append(moved, m.Guest+" to "+m.To)
	}
	if len(t.failed) > 0 {
		return deps.NotDone("%s is out of placement, but these guests were not migrated: %s%s; stop them, or correct the cause and repeat the command, or undo it with 'virtlvm host restore %[1]s'",
			p.Host, t.failures(), list("; migrated ", moved)), nil
	}
	return deps.Done("%s is drained%s", p.Host, cmp.Or(list("; migrated ", moved), "; no guest was running")+k.savedNote()), nil
}

// savedNote names the guests that stay behind with their managed-save images.
func (k drain) savedNote() string {
	all, _ := k.Definitions() // only for a warning
	var names []string
	for _, d := range all {
		if d.Saved {
			names = append(names, d.Name)
		}
	}
	return list("; warning: these guests are saved here, and can resume only after 'virtlvm host restore': ", names)
}

func (t tally) failures() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(t.failed)) {
		all = append(all, fmt.Sprintf("%s (%s)", name, t.failed[name]))
	}
	return strings.Join(all, ", ")
}

// Investigate implements deps.Command.
func (k drain) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	moves, hosts, err := k.whereNow(ctx, c)
	var left []string
	for i, m := range moves {
		if m.To == "" || hosts[i] != m.To {
			left = append(left, m.Guest)
		}
	}
	if len(left) > 0 {
		return deps.NotDone("the drain of %s was interrupted; not running on their destinations: %s", c.Executor, strings.Join(left, ", ")), err
	}
	return deps.Done("all guests of %s are running on their destinations", c.Executor), err
}

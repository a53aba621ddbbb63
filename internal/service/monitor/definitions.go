package monitor

import (
	"context"
	"reflect"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/rotation"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// definitions reports the guests whose next start would fail, whatever memory is free and whoever holds their locks.
type definitions struct {
	Guests
	checked []*domain.Domain          // at the last pass
	raised  map[string]*alarm.Problem // by the name of the guest
	passes  int
}

// obstacle is why this host cannot start a guest.
type obstacle struct {
	dom *domain.Domain
	why string
	// local is set if another host may be able to start it.
	local bool
}

func (d *definitions) find(ctx context.Context) (all []*alarm.Problem, _ error) {
	obstacles, err := d.obstacles(ctx)
	if err != nil {
		return nil, err
	}
	if len(obstacles) == 0 {
		d.raised = nil
		return nil, nil
	}
	copies, err := d.Lookup.Everywhere(ctx, lookup.Query{Brief: true})
	if err != nil {
		return nil, err
	}
	obstacles = slices.DeleteFunc(obstacles, func(o obstacle) bool { return d.judgedElsewhere(o.dom, copies) })
	possible := d.possibleElsewhere(ctx, obstacles, copies)
	raised := map[string]*alarm.Problem{}
	for _, o := range obstacles {
		remedy := d.remedy(ctx, o.dom)
		problem := alarm.CannotStart.Raise(alarm.About{
			Guest: o.dom.Name, Detail: "on " + d.Host + ", " + o.why, Remedy: remedy.Message, Advised: remedy.Remedies,
		})
		if o.local && !d.runsHere(o.dom, copies) && (possible[o.dom.Name] || copies.Err() != nil && d.raised[o.dom.Name] == nil) {
			continue
		}
		raised[o.dom.Name], all = problem, append(all, problem)
	}
	d.raised = raised
	return all, nil
}

// remedy leads to the restore of a guest if this host lacks one of its volumes.
func (d *definitions) remedy(ctx context.Context, dom *domain.Domain) api.Text {
	lacks, err := d.Loss(ctx, dom.UUID, loss.VolumesOf(d.Lookup.Disks(dom)))
	if err != nil || len(lacks.Volumes) == 0 {
		return api.Text{}
	}
	return api.Textf("check the storage paths; if the guest's disks are lost, run %s", message.Restore(dom.Name))
}

func (d *definitions) obstacles(ctx context.Context) (all []obstacle, err error) {
	if err := d.checkStorage(); err != nil {
		return nil, err
	}
	defined, err := d.defined()
	if err != nil || len(defined) == 0 {
		return nil, err
	}
	if _, err := d.Engine.ManagedVolumes(ctx); err != nil {
		return nil, err
	}
	guests, _ := d.running() //nolint:errcheck // then libvirt is left alone
	here := d.Placement
	if _, err := here.Memory(); err != nil {
		return nil, err
	}
	here.Mark, here.Offline = "", len(guests) == 0 && len(d.raised) == 0 && reflect.DeepEqual(defined, d.checked)
	d.checked = slices.Clone(defined)
	defined = d.due(defined, guests)
	defined = slices.DeleteFunc(defined, func(dom *domain.Domain) bool {
		return d.Commands().WorksOn(ctx, model.VolumeID{LV: dom.UUID}) || d.reported(dom.Name, alarm.Conflict)
	})
	var names []placement.Guest
	for _, dom := range defined {
		names = append(names, placement.Guest{Name: dom.Name})
	}
	for i, fit := range here.Evaluate(ctx, names...) {
		if problems := fit.Trying().Problems; len(problems) > 0 {
			all = append(all, obstacle{defined[i], strings.Join(problems, "; also, "), true})
		} else if _, err := d.Engine.StartNeeds(ctx, defined[i]); err != nil {
			all = append(all, obstacle{defined[i], err.Error(), false})
		}
	}
	return d.stillValid(ctx, all)
}

// due returns the guests that this pass examines: those that run here or have an alarm, and a share of the others.
func (d *definitions) due(defined []*domain.Domain, guests []running.Guest) []*domain.Domain {
	d.passes++
	total := len(defined)
	runs := map[string]bool{}
	for _, g := range guests {
		runs[g.UUID] = true
	}
	return slices.DeleteFunc(defined, func(dom *domain.Domain) bool {
		isWatched := runs[dom.UUID] || d.raised[dom.Name] != nil
		return !isWatched && !rotation.IsDue(dom.Name, total, rotation.Guests, d.passes)
	})
}

// stillValid drops the obstacles of guests that a command has begun to change, or has changed, during the evaluation.
func (d *definitions) stillValid(ctx context.Context, all []obstacle) ([]obstacle, error) {
	all = slices.DeleteFunc(all, func(o obstacle) bool { return d.Commands().WorksOn(ctx, model.VolumeID{LV: o.dom.UUID}) })
	if len(all) == 0 {
		return nil, nil
	}
	now, err := d.defined()
	return slices.DeleteFunc(all, func(o obstacle) bool {
		i := slices.IndexFunc(now, func(dom *domain.Domain) bool { return dom.Name == o.dom.Name })
		return i < 0 || !reflect.DeepEqual(now[i].Disks, o.dom.Disks)
	}), err
}

func (d *definitions) runsHere(dom *domain.Domain, all lookup.Answers) bool {
	return slices.ContainsFunc(all.Copies, func(c lookup.Copy) bool { return c.Host == d.Host && c.Name == dom.Name && c.Running() })
}

// judgedElsewhere reports whether another host runs a guest, or has a more recent copy of an unregistered one.
func (d *definitions) judgedElsewhere(dom *domain.Domain, all lookup.Answers) bool {
	last := d.Lookup.Runs.Last(dom.UUID)
	return !d.runsHere(dom, all) && slices.ContainsFunc(all.Copies, func(c lookup.Copy) bool {
		return c.Host != d.Host && c.UUID == dom.UUID && (c.Running() || !c.Registered && c.Defined && c.LastRun.After(last))
	})
}

// possibleElsewhere returns the names of the stopped guests that another host could start.
func (d *definitions) possibleElsewhere(ctx context.Context, obstacles []obstacle, all lookup.Answers) map[string]bool {
	var guests []placement.Guest
	for _, o := range obstacles {
		if o.local && !d.runsHere(o.dom, all) {
			guests = append(guests, placement.Guest{Name: o.dom.Name})
		}
	}
	possible := map[string]bool{}
	if len(guests) == 0 {
		return possible
	}
	others := slices.DeleteFunc(slices.Clone(all.Answered), func(host string) bool { return host == d.Host })
	for _, c := range d.Placement.Survey(ctx, d.Peers, others, guests...) {
		for i, fit := range c.Fits {
			possible[guests[i].Name] = possible[guests[i].Name] || len(fit.Trying().Problems) == 0
		}
	}
	return possible
}

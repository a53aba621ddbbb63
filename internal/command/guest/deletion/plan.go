// Package deletion implements guest.delete. run.go describes its steps.
package deletion

import (
	"context"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/silence"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestDelete, Access: deps.Members, Kind: deleter{Deps: d}.declare(), Recovery: deps.OnlyDestroys,
			Redefines: true,
		},
	}
}

type deleter struct {
	deps.Deps
	// isPlanning is set only in plan, so that the survey under the locks never accepts a running guest.
	isPlanning bool
}

type run = kind.Run[plan]

func (k deleter) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.GuestDeleteArgs, plan]{
		Place:   k.place,
		Plan:    k.plan,
		Explain: k.explain,
		Work: kind.Always(kind.Work[plan]{
			Start:  k.start,
			Status: k.status,
			Finish: k.finish,
			Cancel: func(ctx context.Context, r *run) error { return k.Jobs.Stop(ctx, r.Key) },
		}),
		Judge:    k.judge,
		Evidence: func(api.GuestDeleteArgs) string { return api.Advise("virtlvm list").String() },
		Result:   func(_ context.Context, r *run) any { return r.Plan.result() },
	})
}

// silenceJudge decides what the command may do without a silent host.
func (k deleter) silenceJudge() silence.Judge {
	judge := deps.SilenceOf(k.Deps)
	judge.DiscardsMemory = true
	return judge
}

// plan is the stored plan.
type plan struct {
	Guest   string    `json:"guest"`
	UUID    string    `json:"uuid"`
	VG      string    `json:"vg"`              // for a new record
	Hosts   []string  `json:"hosts,omitempty"` // that define the guest
	Images  []image   `json:"images,omitempty"`
	Notes   []string  `json:"notes,omitempty"`
	Discard bool      `json:"discard,omitempty"`
	Planned time.Time `json:"planned"`
	// KeptState is the directory that receives the TPM state, if that may unlock an image that stays.
	KeptState string `json:"kept_state,omitempty"`
	// Checked is set once the survey under the locks has confirmed a plan that removesAtOnce.
	Checked bool `json:"checked,omitempty"`
	scope

	record    model.Volume     // zero if there is none
	silent    map[string]error // the live hosts that have not answered
	stopFirst string           // the guest, if it still runs during a preview
}

// image is a volume or file of the guest.
type image struct {
	Name string         `json:"name"`        // "vg/lv", or a path
	ID   model.VolumeID `json:"id,omitzero"` // of a managed volume
	Size int64          `json:"size,omitempty"`
	Disk string         `json:"disk,omitempty"`
	What string         `json:"what,omitempty"`
	// Stays is the reason why it is not deleted.
	Stays string `json:"stays,omitempty"`
	// Own is set if only this guest needs it. The command locks it.
	Own  bool `json:"own,omitempty"`
	Zero bool `json:"zero,omitempty"`
	// Spared is set if it stays only because of its owner, or because the request selects other disks.
	Spared bool `json:"spared,omitempty"`
	// Lacked is set if it stays because the definition on another host lacks it.
	Lacked bool `json:"lacked,omitempty"`
	// Tags describe the format and encryption, which no definition states any more.
	Tags []string `json:"tags,omitempty"`
}

func (im image) isManaged() bool { return im.ID != model.VolumeID{} }

// isDoomed reports whether an image is to be deleted.
func isDoomed(im image) bool { return im.Stays == "" }

func (p plan) query() lookup.Query { return lookup.Query{Name: p.Guest, UUID: p.UUID} }

func (p plan) doomed() []image {
	return slices.DeleteFunc(slices.Clone(p.Images), func(im image) bool { return !isDoomed(im) })
}

func (p plan) deletesVolumes() bool { return slices.ContainsFunc(p.Images, isDoomed) }

func (p *plan) discardDoomed() {
	p.Discard = true
	for i, im := range p.Images {
		p.Images[i].Zero = isDoomed(im)
	}
}

func (p plan) zeroes() bool {
	return slices.ContainsFunc(p.Images, func(im image) bool { return im.Zero })
}

// removesAtOnce reports whether one lvremove, and so one commit of LVM, deletes all that the plan destroys of the volumes.
func (p plan) removesAtOnce() bool {
	vgs := map[string]bool{}
	for _, im := range p.doomed() {
		vgs[im.ID.VG] = true
	}
	return len(vgs) == 1 && !p.zeroes()
}

// destroyed identifies the guest and the volumes that are deleted.
func (p plan) destroyed() []string {
	parts := []string{p.UUID}
	for _, im := range p.doomed() {
		parts = append(parts, im.Name+" "+im.ID.LV)
	}
	slices.Sort(parts)
	return parts
}

func (k deleter) place(ctx context.Context, a api.GuestDeleteArgs) (string, error) {
	return k.Lookup().Once().Place(ctx, a.Guest)
}

func (k deleter) plan(ctx context.Context, a api.GuestDeleteArgs) (command.Plan, error) {
	if a.Disks != nil && len(a.Disks) == 0 {
		return command.Plan{}, refuse.BadRequest("the list of disks is empty; to delete none, specify keep_volumes")
	}
	if a.Discard && a.KeepVolumes {
		return command.Plan{}, refuse.BadRequest("--discard and --keep-volumes cannot be used together")
	}
	ctx = k.silenceJudge().Planning(ctx)
	k.isPlanning = true
	p, err := k.survey(ctx, lookup.Query{Name: a.Guest}, scope{Keep: a.KeepVolumes, Disks: a.Disks})
	if err != nil {
		return command.Plan{}, err
	}
	if a.Discard {
		p.discardDoomed()
	}
	return p.describe(), nil
}

func (deleter) explain(_ context.Context, d *command.Description, p plan) error {
	what := "its definition, snapshots, NVRAM and TPM state"
	if p.KeptState != "" {
		what = "its definition and snapshots"
	}
	d.Lose(command.GuestObject(p.Guest, p.UUID), what)
	for _, im := range p.doomed() {
		d.Lose(command.VolumeObject(im.Name, im.ID), "all its data").Detail = im.describe(p.Guest).Reason
	}
	return nil
}

// describe returns the targets of a plan, and what the user is shown.
func (p plan) describe() command.Plan {
	what := "its record is deleted; no live host defines it"
	if len(p.Hosts) > 0 {
		what = "its definition, snapshots, NVRAM and TPM state are deleted on " + strings.Join(p.Hosts, ", ")
	}
	if len(p.Hosts) > 0 && p.KeptState != "" {
		what = "its definition and snapshots are deleted on " + strings.Join(p.Hosts, ", ")
	}
	out := command.Plan{
		Record:  p,
		Stop:    command.RequiredStop{Guest: p.stopFirst},
		Once:    true,
		Backend: p.zeroes(),
		Targets: []command.Target{command.GuestTarget(p.UUID, p.Guest)},
		Guests:  []api.PlannedGuest{{Guest: p.Guest, Reason: strings.Join(append([]string{what}, p.Notes...), "; ")}},
	}
	for _, im := range p.Images {
		out.Volumes = append(out.Volumes, im.describe(p.Guest))
		if im.Own {
			out.Targets = append(out.Targets, command.Target{Volume: im.ID, Name: im.Name})
		}
	}
	return out
}

func (im image) describe(guest string) api.PlannedVolume {
	v := api.PlannedVolume{Volume: im.Name, Guest: guest, Disk: im.Disk, Tier: api.TierStays, Reason: im.Stays}
	if !isDoomed(im) {
		return v
	}
	v.Tier = api.TierDelete
	v.Reason = im.What + ", " + api.FormatSize(im.Size)
	if im.Zero {
		v.Reason += "; zeroed first"
	}
	return v
}

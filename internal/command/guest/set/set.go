// Package set implements guest.set, which changes the hardware and other settings of a guest. It also answers the queries for
// the present settings, and for the disks that would gain from tuning.
package set

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/definition"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain/derive"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestSet, Access: deps.Members, Kind: deps.Typed(guestSet{provision.Base{Deps: d}}),
			Recovery: deps.NoRecovery("it replaces definitions atomically, and writes only a cloud-init seed, which a repetition completes"),
		},
	}
}

// guestSet implements guest.set. It changes the definitions first and then the running guest, so an interruption leaves at
// worst a pending change.
type guestSet struct{ provision.Base }

// setPlan is the stored plan.
type setPlan struct {
	Guest string       `json:"guest"`
	UUID  string       `json:"uuid"`
	Edit  *derive.Edit `json:"edit,omitempty"`
	// Live is the part of Edit that the running guest can take, in terms of its own devices. Earlier releases used Edit itself.
	Live     *derive.Edit `json:"live,omitempty"`
	Protect  *bool        `json:"protect,omitempty"`
	Freeze   *bool        `json:"freeze,omitempty"`
	OnlyTags bool         `json:"only_tags,omitempty"` // Edit is harmless for a saved guest
	VG       string       `json:"vg,omitempty"`        // for a new record
	Changes  []string     `json:"changes,omitempty"`
	Seed     *reseedPlan  `json:"seed,omitempty"`
}

func (k guestSet) Finish(ctx context.Context, c command.Command, p setPlan, s command.Status) (command.Verdict, error) {
	if c.Rebooted { // the guest may have been changed again on another host
		v, err := k.Investigate(ctx, c)
		if err != nil {
			return v, err
		}
		return k.Conclude(ctx, c.Key, v)
	}
	if err := k.confirmReseed(ctx, p, s.Began); err != nil {
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot change the cloud-init seed of guest %s: %v", p.Guest, err))
	}
	switch err := k.apply(ctx, c, &p); {
	case deps.OutcomeUnknown(ctx, err) && (c.Cancelled == "" || ctx.Err() != nil):
		return command.Verdict{}, err
	case err != nil:
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot change guest %s: %v", p.Guest, err))
	}
	if pending := k.pending(ctx, p); len(pending) > 0 {
		api.Warn(ctx, api.WarnPending, "", "pending until 'virtlvm guest reboot %s': %s", message.Quote(p.Guest), strings.Join(pending, ", "))
	}
	if len(p.Changes) == 0 {
		return k.Conclude(ctx, c.Key, deps.Done("nothing changed: guest %s already has these settings", p.Guest))
	}
	v, err := deps.WithResult(deps.Done("changed guest %s; %s", p.Guest, strings.Join(p.Changes, "; ")), k.Result(ctx, c, p))
	if err != nil {
		return v, err
	}
	return k.Conclude(ctx, c.Key, v)
}

func (k guestSet) pending(ctx context.Context, p setPlan) []string {
	s, err := k.localSettings(ctx, "", api.GuestQuery{Name: p.Guest, UUID: p.UUID})
	tolerate.Warn(ctx, "determine which changes need a restart", err)
	return s.Pending
}

func (k guestSet) apply(ctx context.Context, c command.Command, p *setPlan) error {
	if err := k.LockDefinition(ctx, c.Key, p.UUID); err != nil {
		return err
	}
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.Guest, UUID: p.UUID})
	if err == nil && p.Edit != nil {
		if _, _, err = k.editable(g, p.OnlyTags); err == nil {
			err = k.Updater().Apply(ctx, definition.Change{Guest: p.Guest, UUID: p.UUID, Edit: p.Edit})
		}
	}
	if err != nil {
		return err
	}
	if k.applyLive(ctx, p); p.Protect == nil && p.Freeze == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	wr, err := k.Records().Open(ctx, activation.Work{Key: c.Key, Guest: p.UUID}, p.UUID, p.Guest, p.VG)
	if err != nil {
		return err
	}
	protection, err := record.Protections.Read(wr.Record)
	if p.Protect != nil {
		if protection.Delete, err = *p.Protect, nil; !*p.Protect {
			api.Warn(ctx, api.WarnProtection, "", "guest %s and its volumes can now be deleted", p.Guest)
		}
	}
	if err == nil && p.Freeze != nil {
		if !*p.Freeze {
			api.Warn(ctx, api.WarnProtection, "", "backups and snapshots of guest %s are now only crash-consistent while it runs", p.Guest)
		}
		err = record.Freezings.Put(wr, &record.Freezing{Version: record.Freezings.Version, Off: !*p.Freeze})
	}
	if err != nil {
		return err
	}
	return record.Protections.Save(ctx, wr, protection)
}

// applyLive changes the running guest. If the definition already had the settings, it adds what the guest lacked to p.Changes.
func (k guestSet) applyLive(ctx context.Context, p *setPlan) {
	live, before := cmp.Or(p.Live, p.Edit), k.pending(ctx, *p)
	if live == nil || len(before) == 0 && (p.Live == nil || live.Tags == nil) { // tags are never pending
		return
	}
	if err := k.Virt.EditLive(ctx, p.UUID, *live); err != nil && ctx.Err() == nil {
		api.Warn(ctx, api.WarnPending, "", "%v", err)
	}
	if len(p.Changes) == 0 {
		after := k.pending(ctx, *p)
		p.Changes = slices.DeleteFunc(before, func(change string) bool { return slices.Contains(after, change) })
	}
}

func (guestSet) Investigate(_ context.Context, c command.Command) (command.Verdict, error) {
	return deps.NotDone("%s failed before it had confirmed the change; repeat the command, which changes only what is missing",
		c.Executor), nil
}

func (k guestSet) Result(ctx context.Context, _ command.Command, p setPlan) any {
	return api.GuestSetResult{Guest: p.Guest, Changes: p.Changes, Pending: k.pending(ctx, p)}
}

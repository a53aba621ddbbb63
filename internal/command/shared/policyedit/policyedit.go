// Package policyedit has what the commands share that edit the cluster's document of backup policies and excluded disks.
package policyedit

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/peer/hosts"
)

// Edit is the stored plan of a command. Applying it twice is the same as applying it once.
type Edit interface {
	Apply(policy.Document) error
	Summary() string
	Result() any
}

// ErrOutdated is returned by Edit.Apply if another command has changed what the plan was computed from. The command is then
// planned again, so that both take effect.
var ErrOutdated = errors.New("another command has changed the same settings")

// Editor implements deps.Command, except for Plan. It does its work in Finish, which can be repeated.
type Editor[A any, P Edit] struct{ deps.Deps }

// Encode returns the command's plan for an edit. name is that of the policy or guest that it concerns.
func Encode(p Edit, name string) (command.Plan, error) {
	return command.Plan{
		Targets: []command.Target{deps.GuestTarget("backup settings "+name, name)},
		Record:  p, Notes: []string{p.Summary()}, Once: true,
	}, nil
}

// WarnUnprotected names the guests that an edit leaves without scheduled backups. It changes d.
func (k Editor[A, P]) WarnUnprotected(ctx context.Context, d policy.Document, p Edit) {
	names, tags := map[string]string{}, map[string][]string{}
	for uuid, g := range d.Guests {
		names[uuid], tags[uuid] = g.Name, g.Tags
	}
	local, err := k.Definitions() // the document lacks the guests of the last minute
	tolerate.Warn(ctx, "check which guests lose their scheduled backups", err)
	for _, dom := range local {
		names[dom.UUID], tags[dom.UUID] = dom.Name, dom.Tags
	}
	protects := func(uuid, name string) bool { return d.Protects(uuid, name, tags[uuid]) }
	maps.DeleteFunc(names, func(uuid, name string) bool { return !protects(uuid, name) })
	_ = p.Apply(d) //nolint:errcheck // it was planned for d
	if maps.DeleteFunc(names, protects); len(names) > 0 {
		api.Warn(ctx, api.WarnProtection, "", "no policy backs up these guests any more: %s",
			strings.Join(slices.Sorted(maps.Values(names)), ", "))
	}
}

// Place implements deps.DirectCommand. Any host can edit the policies.
func (Editor[A, P]) Place(context.Context, A) (string, error) { return "", nil }

// Result implements deps.DirectCommand.
func (Editor[A, P]) Result(_ context.Context, _ command.Command, p P) any { return p.Result() }

// Finish implements deps.DirectCommand. It applies the plan to the stored policies.
func (k Editor[A, P]) Finish(ctx context.Context, c command.Command, p P, _ command.Status) (command.Verdict, error) {
	vgs, err := k.OpenVGs(ctx)
	if err == nil {
		_, err = k.Policies().Update(ctx, activation.Work{Key: c.Key}, vgs, p.Apply)
	}
	if errors.Is(err, ErrOutdated) {
		err = planAgain[P](ctx)
		if err == nil {
			return command.Again(), nil
		}
	}
	switch {
	case deps.Retryable(ctx, err) && (c.Cancelled == "" || ctx.Err() != nil):
		return command.Verdict{}, err
	case err != nil:
		return k.Conclude(ctx, c.Key, deps.NotDone("cannot update the backup policies: %v", err))
	}
	k.BackupsChanged()
	k.announce(ctx)
	return k.Conclude(ctx, c.Key, deps.Done("%s", p.Summary()))
}

func planAgain[P Edit](ctx context.Context) error {
	plan, err := command.Replan[P](ctx)
	if err != nil {
		return err
	}
	return command.Amend(ctx, plan)
}

// announce makes the other hosts read the document now instead of within a minute or two.
func (k Editor[A, P]) announce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	_, missing := hosts.Ask(ctx, hosts.Others(ctx, k.Engine, k.Host), k.Peers, policy.CallNotice, nil, policy.Notice{Changed: true})
	missing.Log(ctx, "announce a change of the backup policies")
}

// Investigate implements deps.Command. The command has succeeded if it would change nothing.
func (k Editor[A, P]) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p P
	if len(c.Plan) == 0 {
		return deps.NeverAcknowledged(c, "'virtlvm backup status'"), nil
	}
	if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	if _, err := k.OpenVGs(ctx); err != nil { // without them, the document would seem to be empty
		return command.Verdict{}, err
	}
	d, err := k.Policies().Read(ctx)
	if err != nil {
		return command.Verdict{}, err
	}
	if before := AsJSON(d); p.Apply(d) == nil && AsJSON(d) == before {
		return deps.Done("%s", p.Summary()), nil
	}
	return deps.NotDone("%s became unavailable before it had updated the backup policies; repeat the command", c.Executor), nil
}

// AsJSON makes stored values comparable.
func AsJSON(v any) string {
	text, _ := json.Marshal(v) // plain data
	return string(text)
}

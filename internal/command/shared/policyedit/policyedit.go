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
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/peer/hosts"
)

// Edit is the stored plan of a command. Applying it twice is the same as applying it once.
type Edit interface {
	Apply(policy.Document) error
	// Summary returns the lines of the result.
	Summary() []api.Text
	Result() any
}

// ErrOutdated is returned by Edit.Apply if another command has changed what the plan was computed from. The command is then
// planned again, so that both take effect.
var ErrOutdated = errors.New("another command has changed the same settings")

// Editor has the work of a command with the arguments A, which can be repeated.
type Editor[A any, P Edit] struct{ deps.Deps }

// Type returns the declaration of an edit, which any host can make.
func (k Editor[A, P]) Type(
	plan func(context.Context, A) (command.Plan, error), explain func(context.Context, *command.Description, P) error,
) kind.Type[A, P] {
	return kind.Type[A, P]{
		Plan:     plan,
		Explain:  explain,
		Action:   func(P) string { return "update the backup policies" },
		Work:     kind.Direct(k.Store),
		Judge:    k.Judge,
		Evidence: func(A) string { return api.Advise("virtlvm backup status").String() },
		Result:   func(_ context.Context, r *kind.Run[P]) any { return r.Plan.Result() },
	}
}

// Encode returns the command's plan for an edit. name is that of the policy or guest that it concerns.
func Encode(p Edit, name string) (command.Plan, error) {
	plan := command.Plan{Targets: []command.Target{command.GuestTarget("backup settings "+name, name)}, Record: p, Once: true}
	plan.Note(command.JoinTexts(p.Summary(), "; "))
	return plan, nil
}

// WarnUnprotected names the guests that an edit leaves without scheduled backups. It changes d.
func (k Editor[A, P]) WarnUnprotected(ctx context.Context, d policy.Document, p Edit) {
	names := map[string]string{}
	tags := map[string][]string{}
	for uuid, g := range d.Guests {
		names[uuid] = g.Name
		tags[uuid] = g.Tags
	}
	local, err := k.Definitions() // the document lacks the guests of the last minute
	tolerate.Warn(ctx, "check which guests lose their scheduled backups", err)
	for _, dom := range local {
		names[dom.UUID] = dom.Name
		tags[dom.UUID] = dom.Tags
	}
	protects := func(uuid, name string) bool { return d.Protects(uuid, name, tags[uuid]) }
	maps.DeleteFunc(names, func(uuid, name string) bool { return !protects(uuid, name) })
	_ = p.Apply(d) //nolint:errcheck // it was planned for d
	maps.DeleteFunc(names, protects)
	if len(names) > 0 {
		api.Warn(ctx, api.WarnProtection, "", "no policy backs up these guests any more: %s",
			strings.Join(slices.Sorted(maps.Values(names)), ", "))
	}
}

// Store applies the plan to the stored policies.
func (k Editor[A, P]) Store(ctx context.Context, r *kind.Run[P]) error {
	vgs, err := k.SharedVGs().OpenVGs(ctx)
	if err != nil {
		return r.Fail(ctx, err)
	}
	_, err = k.Policies().Update(ctx, r.Owner(), vgs, r.Plan.Apply)
	if errors.Is(err, ErrOutdated) {
		return planAgain(ctx, r)
	}
	if err != nil {
		return r.Fail(ctx, err)
	}
	k.BackupsChanged()
	k.announce(ctx)
	return kind.DoneWith(r.Plan.Summary()...)
}

func planAgain[P Edit](ctx context.Context, r *kind.Run[P]) error {
	plan, err := command.Replan[P](ctx)
	if err != nil {
		return r.Fail(ctx, err)
	}
	if err := command.Amend(ctx, plan); err != nil {
		return r.Fail(ctx, err)
	}
	return kind.Waiting("another command came first")
}

// announce makes the other hosts read the document now instead of within a minute or two.
func (k Editor[A, P]) announce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	_, missing := hosts.Ask(ctx, hosts.Others(ctx, k.Engine, k.Host), k.Peers, policy.CallNotice, nil, policy.Notice{Changed: true})
	missing.Log(ctx, "announce a change of the backup policies")
}

// Judge reports a success if the command would change nothing.
func (k Editor[A, P]) Judge(ctx context.Context, r *kind.Run[P]) error {
	if _, err := k.SharedVGs().OpenVGs(ctx); err != nil { // without them, the document would seem to be empty
		return err
	}
	d, err := k.Policies().Read(ctx)
	if err != nil {
		return err
	}
	before := AsJSON(d)
	if r.Plan.Apply(d) == nil && AsJSON(d) == before {
		return kind.DoneWith(r.Plan.Summary()...)
	}
	return kind.Failed("%s became unavailable before it had updated the backup policies; repeat the command", r.Executor)
}

// AsJSON makes stored values comparable.
func AsJSON(v any) string {
	text, _ := json.Marshal(v) // plain data
	return string(text)
}

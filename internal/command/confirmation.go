package command

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// confirmation binds a request to the plan that its caller has seen.
//
// Steps:
//  1. A preview returns a digest, HOST:HASH. The caller repeats it in the argument api.ArgConfirmed. As an argument, it is
//     journalled and forwarded with the request, and an executor that does not know it refuses the request.
//  2. The origin hands the request to HOST, instead of placing it anew.
//  3. The executor plans it, and refuses it unless that plan has the same digest. The kind never sees the argument.
//  4. The kind acts on the identities in its stored plan, and checks them again under its locks.
type confirmation struct {
	digest string          // empty if the request is not bound
	args   json.RawMessage // without the digest
}

// confirmationOf takes the digest out of the arguments. It leaves invalid ones as they are, for the kind to refuse.
func confirmationOf(args json.RawMessage) confirmation {
	var fields map[string]json.RawMessage
	var digest string
	if json.Unmarshal(args, &fields) != nil || json.Unmarshal(fields[api.ArgConfirmed], &digest) != nil {
		return confirmation{args: args}
	}
	delete(fields, api.ArgConfirmed)
	rest, _ := json.Marshal(fields)
	return confirmation{digest: digest, args: rest}
}

// host returns the host that has made the plan, or "" if the digest names none.
func (c confirmation) host() string {
	host, _, found := strings.Cut(c.digest, ":")
	if !found || api.CheckHostName(host) != nil {
		return ""
	}
	return host
}

// check refuses a plan that is not the confirmed one.
func (c confirmation) check(plan api.CommandPlan) error {
	if c.digest == "" || c.digest == plan.Digest {
		return nil
	}
	return api.Errorf(api.KindPlanChanged,
		"the plan of %s has changed since it was confirmed, so nothing was done; repeat the command to review the new plan", plan.Kind)
}

// prepare is Prepare for a request that may be bound to a plan. It appends the warnings of the plan to a list.
func (m *Manager) prepare(
	ctx context.Context, cause, name string, args json.RawMessage, warnings *[]api.Warning,
) (Plan, json.RawMessage, error) {
	ctx = WithCause(ctx, cause)
	if err := m.permit(ctx, cause, name, args); err != nil {
		return Plan{}, nil, err
	}
	confirmed := confirmationOf(args)
	ctx = context.WithValue(ctx, shownKey{}, m.previews.hostsOf(confirmed.digest))
	var own []api.Warning
	plan, record, err := Prepare(api.CollectWarnings(ctx, &own), m.Kinds[name], confirmed.args)
	if err != nil {
		return Plan{}, nil, m.explainRefusal(ctx, name, confirmed, err)
	}
	if confirmed.digest != "" {
		shown, err := m.present(ctx, name, plan, own)
		if err != nil {
			return Plan{}, nil, err
		}
		if err := confirmed.check(shown); err != nil {
			return Plan{}, nil, err
		}
	}
	*warnings = append(*warnings, own...)
	return plan, record, nil
}

// explainRefusal reports a changed plan if a confirmed request is refused because its object has gone to another host. The kind
// takes this host for the user's choice, and its remedy would not help.
func (m *Manager) explainRefusal(ctx context.Context, name string, confirmed confirmation, refusal error) error {
	placer, isPlaced := m.Kinds[name].(Placer)
	isConflict := api.KindOf(refusal) == api.KindInUse || api.KindOf(refusal) == api.KindHeld
	if !isPlaced || !isConflict || confirmed.host() == "" {
		return refusal
	}
	host, err := placer.Place(ctx, confirmed.args)
	if err != nil || host == "" || host == m.Host {
		return refusal
	}
	return api.Errorf(api.KindPlanChanged,
		"%s would now run on %s instead of %s, so nothing was done; repeat the command to review the new plan", name, host, m.Host)
}

// present returns a plan as the user sees it.
func (m *Manager) present(ctx context.Context, name string, plan Plan, warnings []api.Warning) (api.CommandPlan, error) {
	shown := api.CommandPlan{
		Kind: name, Host: m.Host, Targets: []string{}, Volumes: append([]api.PlannedVolume{}, plan.Volumes...), Guests: plan.Guests,
		Backups: plan.Backups, Definition: plan.Definition, Notes: plan.Notes, Warnings: slices.Clone(warnings),
	}
	if plan.Stop.IsNeeded() {
		shown.StopFirst = plan.Stop.describe()
		shown.Notes = slices.Concat([]string{shown.StopFirst.Note}, plan.Notes)
		plan.Remedies = slices.Concat([]api.Remedy{shown.StopFirst.Remedy}, api.RemediesOf(plan.Stop.Obstacle), plan.Remedies)
	}
	shown.Remedies = api.RemediesIn(strings.Join(shown.Notes, "\n"), plan.Remedies)
	for _, t := range plan.Targets {
		shown.Targets = append(shown.Targets, t.Name)
	}
	if explainer, ok := m.Kinds[name].(Explainer); ok {
		d := Description{plan: plan, volumes: shown.Volumes}
		if err := explainer.Explain(api.CollectWarnings(ctx, &shown.Warnings), &d, plan); err != nil {
			return api.CommandPlan{}, err
		}
		shown.Losses = d.Losses
		shown.Changes = d.Changes
	}
	shown.Digest = digestOf(shown)
	return shown, nil
}

// digestOf covers the losses and changes without their details, and whether there are warnings that data is at risk. Other
// warnings come and go with the state of the hosts.
func digestOf(plan api.CommandPlan) string {
	facts := []any{plan.Kind}
	for _, loss := range plan.Losses {
		loss.Detail = ""
		facts = append(facts, loss)
	}
	for _, change := range plan.Changes {
		change.Detail = ""
		facts = append(facts, change)
	}
	for _, code := range []string{api.WarnProtection, api.WarnState} {
		facts = append(facts, slices.ContainsFunc(plan.Warnings, func(w api.Warning) bool { return w.Code == code }))
	}
	return plan.Host + ":" + hashOf(facts)
}

// hashOf identifies a set of facts, whatever their order.
func hashOf(facts []any) string {
	var lines []string
	for _, fact := range facts {
		line, _ := json.Marshal(fact)
		lines = append(lines, string(line))
	}
	slices.Sort(lines)
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))
}

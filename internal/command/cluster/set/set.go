// Package set implements cluster.set.
//
// Steps:
//  1. Finish locks the cluster's record, which it creates if necessary.
//  2. It applies the request to the settings that it finds there, and stores them.
//  3. It has the other hosts read them.
//
// Commit point: the write of the record.
//
// After a crash: the record has either the old settings or the new ones. A restarted daemon repeats Finish. After a restart of the
// host, the command only reports whether its request is in effect. Without step 3, each host reads the settings in its next pass.
package set

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/peer/hosts"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{{
		Name: api.KindClusterSet, Access: deps.Root("change the settings of the cluster"), Kind: setter{d}.declare(),
		Recovery: deps.OnlyMetadata,
	}}
}

type setter struct{ deps.Deps }

// plan is the stored plan. Its names and values are canonical.
type plan struct {
	api.ClusterSetArgs

	before *settings.Document // as planned
}

func (p plan) applyTo(doc *settings.Document) {
	maps.Copy(doc.Values, p.Set)
	for _, name := range p.Unset {
		delete(doc.Values, name)
	}
	for _, host := range p.Forget {
		delete(doc.Hosts, host)
	}
}

func (p plan) appliedTo(doc *settings.Document) *settings.Document {
	next := doc.Clone()
	p.applyTo(next)
	return next
}

func (p plan) names(setting string) bool {
	return p.Set[setting] != "" || slices.Contains(p.Unset, setting)
}

type run = kind.Run[plan]

func (k setter) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.ClusterSetArgs, plan]{
		Plan:      k.plan,
		Explain:   k.explain,
		Action:    func(plan) string { return "change the settings of the cluster" },
		Work:      kind.Direct(k.finish),
		Judge:     k.judge,
		Unplanned: func(args api.ClusterSetArgs) plan { return plan{ClusterSetArgs: args} },
		Result:    func(ctx context.Context, _ *run) any { return k.Settings.Show(ctx) },
	})
}

func (k setter) plan(ctx context.Context, args api.ClusterSetArgs) (command.Plan, error) {
	p, err := parse(args)
	if err != nil {
		return command.Plan{}, err
	}
	if _, err := k.SharedVGs().OpenVGs(ctx); err != nil {
		return command.Plan{}, api.Errorf(api.KindOf(err),
			"cannot store settings of the cluster, so use virtlvm.toml on each host: %v", err)
	}
	if err := k.checkVGs(ctx, p); err != nil {
		return command.Plan{}, err
	}
	p.before, err = k.Settings.ReadForChange(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.checkForgotten(p); err != nil {
		return command.Plan{}, err
	}
	k.warnOfRatio(ctx, p)

	target := command.GuestTarget("settings of the cluster", "the settings of the cluster")
	return command.Plan{Targets: []command.Target{target}, Record: p}, nil
}

func (k setter) finish(ctx context.Context, r *run) error {
	doc, err := k.store(ctx, r.Key, r.Plan)
	if err != nil {
		return r.Fail(ctx, err)
	}

	k.announce(ctx)
	result := k.Settings.Describe(doc)
	r.Plan.warnOverruled(ctx, result)
	r.SetResult(result)
	return r.Plan.success(result)
}

// store is steps 1 and 2.
func (k setter) store(ctx context.Context, key string, p plan) (*settings.Document, error) {
	if _, err := k.Settings.ReadForChange(ctx); err != nil {
		return nil, err
	}
	return k.Settings.Update(ctx, key, p.applyTo)
}

// announce is step 3.
func (k setter) announce(ctx context.Context) {
	reports, missing := k.Settings.Ask(ctx, settings.Query{Read: true})
	warnOlder(ctx, reports)
	api.WarnMissed(ctx, missing.Except(hosts.Down).ByHost(), "it applies the settings when it next reads them, and to each deletion")
}

// success says which values are in effect.
func (p plan) success(now api.ClusterSettings) error {
	var parts []string
	for _, s := range now.Settings {
		if p.names(s.Name) {
			parts = append(parts, s.Name+" is "+s.Value)
		}
	}
	for _, host := range p.Forget {
		parts = append(parts, "the values of "+host+" are removed")
	}
	return kind.DoneWith(command.Statements(parts)...)
}

// judge reports a success if the command would change nothing.
func (k setter) judge(ctx context.Context, r *run) error {
	p := r.Plan
	if !r.IsPlanned {
		canonical, err := parse(p.ClusterSetArgs)
		if err != nil {
			return kind.Failed("%v", err)
		}
		p = canonical
	}
	doc, err := k.Settings.Read(ctx)
	if err != nil {
		return err
	}
	if !p.appliedTo(doc).Equal(doc) {
		return kind.Failed("%s failed before it had stored the settings; repeat the command", r.Executor)
	}
	return p.success(k.Settings.Describe(doc))
}

package host

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/needs"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/objects"
	"virtlvm/internal/peer/hosts"
)

// synchronize implements host.sync on the host that receives. Its plan and its work make the same visit, as a preview or for real.
// It only adds what is missing, so a repetition completes an interrupted one. The stored plan is the arguments.
type synchronize struct{ deps.Deps }

// Changes to an object.
const (
	defined     = "defined"
	started     = "started"
	autostarted = "enabled the autostart of"
)

// visit collects what one run finds and does.
type visit struct {
	deps.Deps
	isPreview bool

	changes  []syncChange
	manual   []api.Text // what is left to the administrator
	failures []string
}

type syncChange struct {
	verb   string
	object string // such as "network lan"
	detail string
}

type syncRun = kind.Run[api.HostSyncArgs]

func (k synchronize) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.HostSyncArgs, api.HostSyncArgs]{
		Place:   func(_ context.Context, args api.HostSyncArgs) (string, error) { return placeOn(args.Host) },
		Plan:    k.plan,
		Explain: k.explain,
		Work:    kind.Direct(k.finish),
		Judge:   k.judge,
	})
}

func (k synchronize) plan(_ context.Context, args api.HostSyncArgs) (command.Plan, error) {
	if args.Host != k.Host {
		return command.Plan{}, refuse.BadRequest("only %s can sync itself; omit --host", args.Host)
	}
	return command.Plan{Targets: []command.Target{command.GuestTarget("sync of "+args.Host, args.Host)}, Record: args}, nil
}

func (k synchronize) explain(ctx context.Context, d *command.Description, _ api.HostSyncArgs) error {
	v := &visit{Deps: k.Deps, isPreview: true}
	if err := v.run(ctx); err != nil {
		return err
	}
	properties := map[string]string{defined: "defined", started: "active", autostarted: "autostart"}
	for _, change := range v.changes {
		d.Change(command.Object{Name: change.object}, properties[change.verb]+" on "+k.Host, api.No, api.Yes).Detail = change.detail
	}
	for _, failure := range v.failures {
		api.Warn(ctx, api.WarnNotUpdated, k.Host, "%s", failure)
	}
	return nil
}

// finish reports every failure without a retry, because the administrator must see what has not arrived.
func (k synchronize) finish(ctx context.Context, r *syncRun) error {
	v := &visit{Deps: k.Deps}
	if err := v.run(ctx); err != nil {
		v.failures = append(v.failures, api.OneLine(err.Error()))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if len(v.failures) > 0 {
		return kind.Failed("cannot sync host %s completely: %s; then repeat the command", k.Host, strings.Join(v.failures, "; also, "))
	}

	result := api.HostSyncResult{Host: k.Host, Changes: []string{}, Manual: []string{}}
	for _, task := range v.manual {
		result.Manual = append(result.Manual, task.Message)
	}
	for _, change := range v.changes {
		result.Changes = append(result.Changes, change.verb+" "+change.object)
	}
	summary := "there was nothing to copy"
	if len(result.Changes) > 0 {
		summary = strings.Join(result.Changes, ", ")
	}
	if len(result.Manual) > 0 {
		r.Note("the warnings say what is left to do")
	}
	r.SetResult(result)
	return kind.Done("synced host %s: %s", k.Host, summary)
}

// judge always asks for a repetition, because only the executor's libvirt shows what has arrived.
func (synchronize) judge(_ context.Context, r *syncRun) error {
	return kind.Failed("%s became unavailable during its sync; repeat the command", r.Executor)
}

func (v *visit) run(ctx context.Context) error {
	inventories, missing := v.Needs.Inventories(ctx)
	if err := missing.Of(v.Host); err != nil {
		return err
	}
	if err := v.checkSources(ctx, inventories, missing); err != nil {
		return err
	}
	v.Registry.Rescan(ctx) // the host may have joined a VG a moment ago
	if err := v.Needs.Discover(ctx); err != nil {
		return err
	}

	v.syncNetworks(ctx, inventories)
	report, err := v.Needs.Sync(ctx, v.furtherSecrets(ctx, inventories), v.isPreview)
	if err != nil {
		return err
	}
	for _, finding := range report.Findings {
		v.addFinding(finding)
	}
	v.checkGuests(ctx)
	v.checkMounts(ctx)
	v.checkGroups(ctx)

	for _, task := range v.manual {
		api.Warn(ctx, api.WarnPlacement, v.Host, "%s", task)
	}
	return nil
}

// checkSources warns of the hosts from which nothing is copied. It fails if there are other hosts, and none of them can give anything.
func (v *visit) checkSources(ctx context.Context, inventories hosts.Answers[needs.Inventory], missing hosts.Missing) error {
	var reasons []string
	for _, m := range missing {
		reasons = append(reasons, fmt.Sprintf("%s cannot be asked: %s", m.Host, api.OneLine(m.Err.Error())))
	}
	sources := len(inventories) - 1
	for _, answer := range inventories {
		if answer.Value.IsOutdated {
			sources--
			reasons = append(reasons, answer.Host+" has release 0.6.0, and needs an upgrade")
		}
	}
	if sources == 0 && len(reasons) > 0 {
		return api.Errorf(api.KindUnreachable, "no other host can give anything to %s: %s", v.Host, strings.Join(reasons, "; "))
	}
	for _, reason := range reasons {
		api.Warn(ctx, api.WarnNotChecked, "", "%s; nothing is copied from it", reason)
	}
	return nil
}

// furtherSecrets returns the secrets that this host lacks, and that only detached volumes or backups need.
func (v *visit) furtherSecrets(ctx context.Context, inventories hosts.Answers[needs.Inventory]) map[objects.Ref]needs.Need {
	own, _ := inventories.Of(v.Host)
	isSeen := map[string]bool{}
	for _, secret := range own.Secrets {
		isSeen[secret.UUID] = true
	}
	demand := v.Needs.Demand()
	var lacking []objects.Secret
	for _, inventory := range inventories.Values() {
		for _, secret := range inventory.Secrets {
			if !isSeen[secret.UUID] && !isDemanded(demand, secret) {
				lacking = append(lacking, secret)
			}
			isSeen[secret.UUID] = true
		}
	}

	uses, err := otherUses(ctx, v.Deps, lacking)
	tolerate.Warn(ctx, "search all backups for the secrets that they need", err)
	further := map[objects.Ref]needs.Need{}
	for _, secret := range lacking {
		use, isUsed := uses[secret.UUID]
		if isUsed && use.rules.Allows(v.Host) && !hasUsage(own.Secrets, secret) {
			further[secret.Refs()[0]] = needs.Need{IsLocal: true}
		}
	}
	return further
}

// hasUsage reports whether one of the secrets has the usage of another, which libvirt would then refuse.
func hasUsage(secrets []objects.Secret, other objects.Secret) bool {
	return other.Usage != "" && slices.ContainsFunc(secrets, func(s objects.Secret) bool { return s.Is(other.Refs()[1]) })
}

func (v *visit) addFinding(f needs.Finding) {
	switch f.State {
	case needs.Available, needs.Copied:
		detail := "from " + f.From
		if f.WasRemoved {
			detail += "; it was removed here"
		}
		v.changes = append(v.changes, syncChange{defined, f.Ref.String(), detail})
	case needs.Differs:
		v.leave("the copies of %s differ: %s; see 'Secrets and network filters' in /usr/share/doc/virtlvm/how-to/manage-guests.md",
			f.Ref, f.Detail)
	case needs.Nowhere:
		v.leave("guest %s needs %s, of which no host that answers has a persistent copy; define it with virsh", f.Guest, f.Ref)
	case needs.Failed:
		v.failures = append(v.failures, fmt.Sprintf("cannot copy %s: %s", f.Ref, f.Detail))
	case needs.Settled, needs.Removed:
	}
}

// leave adds a task for the administrator.
func (v *visit) leave(format string, args ...any) {
	v.manual = append(v.manual, api.Textf(format, args...))
}

// apply makes a change, unless the visit is a preview. It reports whether the change has succeeded.
func (v *visit) apply(change syncChange, do func() error) bool {
	if !v.isPreview {
		if err := do(); err != nil {
			v.failures = append(v.failures, fmt.Sprintf("%s: %s", change.object, api.OneLine(err.Error())))
			return false
		}
	}
	v.changes = append(v.changes, change)
	return true
}

package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/definition"
	"virtlvm/internal/command/deps"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

func (k restorer) created(ctx context.Context, key string, p plan) (deps.NewVolumes, error) {
	var names []string
	for _, d := range p.Disks {
		names = append(names, d.To)
	}
	return k.CreatedVolumes(ctx, key, names)
}

func (d disk) attachedTo(dom *domain.Domain) bool {
	return dom != nil && slices.ContainsFunc(dom.Disks, func(at domain.Disk) bool { return at.Source.Path == deps.Device(d.To) })
}

// Finish implements deps.Command.
func (k restorer) Finish(ctx context.Context, c command.Command, p plan, s command.Status) (command.Verdict, error) {
	made, err := k.created(ctx, c.Key, p)
	dom, unreadable := k.defined(p)
	if err := cmp.Or(err, unreadable); err != nil {
		return command.Verdict{}, err
	}
	installed := len(made.Incomplete(c.Key)) < len(made)
	if !installed && !slices.ContainsFunc(p.Disks, func(d disk) bool { return d.attachedTo(dom) }) {
		switch failure, err := k.commit(ctx, c, p, s, made); {
		case err != nil:
			return command.Verdict{}, err
		case failure != "":
			notes, err := k.DiscardVolumes(ctx, c.Key, made)
			if err != nil {
				return command.Verdict{}, err
			}
			return k.Conclude(ctx, c.Key, p.failed(failure+notes))
		}
	}
	missed, err := k.complete(ctx, activation.Work{Key: c.Key}, p, installed)
	switch {
	case deps.Retryable(ctx, err):
		return command.Verdict{}, err
	case err != nil:
		return k.Conclude(ctx, c.Key, p.failed(fmt.Sprintf("%v; the guest is defined on %s but cannot start: repeat the restore, and then delete %s",
			err, k.Host, strings.Join(made.Incomplete(c.Key), ", "))))
	}
	verdict := p.done(k.Host)
	verdict.Reason += k.notes(p, c.Key) + missed
	return k.Conclude(ctx, c.Key, verdict)
}

// commit defines the guest if the job has succeeded, or returns why the restore has failed.
func (k restorer) commit(ctx context.Context, c command.Command, p plan, s command.Status, made deps.NewVolumes) (failure string, err error) {
	if r, err := deps.JobResult(ctx, k.Jobs, c.Key); err != nil || !r.OK() || c.Cancelled != "" {
		return deps.FailureReason(k.Jobs, c, r, s.Began), err
	}
	if slices.ContainsFunc(p.Disks, func(d disk) bool { return !k.Holds(activation.Work{Key: c.Key}, made[d.To]) }) {
		return "the command was interrupted; repeat it", nil
	}
	// Every host answered at planning. One that has failed since must not block the command.
	elsewhere, err := k.checkHosts(ctx, p)
	if err != nil && api.KindOf(err) != api.KindUnknown {
		return err.Error(), nil
	}
	for _, host := range elsewhere {
		if !slices.Contains(p.Elsewhere, host) {
			return "the guest was defined on " + host + " during the restore", nil
		}
	}
	g, err := k.readGuest(ctx, p)
	if err == nil {
		err = k.Virt.Define(ctx, string(g.xml))
	}
	if err == nil || deps.Retryable(ctx, err) {
		return "", err
	}
	return err.Error(), nil
}

// complete makes a defined guest startable. Once it may have started, its state is not written again. The note names the
// hosts that were not updated.
func (k restorer) complete(ctx context.Context, w activation.Work, p plan, installed bool) (note string, err error) {
	if !installed {
		if err := k.install(ctx, w, p); err != nil {
			return "", err
		}
		if note, err = k.spread(ctx, w.Key, p); err != nil {
			return "", err
		}
	}
	for _, d := range p.Disks {
		if v, _ := k.Engine.Lookup(ctx, d.To); v.HasTag(model.TagIncomplete + w.Key) { // CommitCopy reports an error
			if err := k.Engine.Inherit(ctx, w, v, d.Properties); err != nil {
				return "", err
			}
		}
		if lost, err := k.CommitCopy(ctx, w, d.To, append(d.layer().Tags(), d.Tags...)); err != nil || lost != "" {
			return "", cmp.Or(err, deps.InUse("%s: %s", d.To, lost))
		}
	}
	return note, nil
}

// install supersedes the old volumes and writes the NVRAM and TPM state.
func (k restorer) install(ctx context.Context, w activation.Work, p plan) error {
	old, err := k.acquireOld(ctx, w, p)
	if err != nil {
		return err
	}
	for _, v := range old {
		if err := k.Engine.Retag(ctx, w, v, []string{model.TagSuperseded}, nil); err != nil {
			return err
		}
	}
	g, err := k.readGuest(ctx, p)
	if err != nil {
		return err
	}
	for path, item := range g.state {
		if err := gueststate.Restore(k.Resolver.Root+path, item, w.Key); err != nil {
			return err
		}
	}
	return nil
}

// spread gives the restored definition and state to the other hosts that define the guest.
func (k restorer) spread(ctx context.Context, key string, p plan) (note string, err error) {
	dom, err := k.defined(p)
	if dom == nil || p.New {
		return "", err
	}
	doc, err := k.Local().Document(dom.Name)
	if err != nil {
		return "", err
	}
	change := definition.Change{Guest: dom.Name, UUID: p.UUID, Definition: string(doc), Disks: map[string][]api.Image{}, KeepState: key}
	if change.State, err = k.Local().State(dom); err != nil {
		return "", err
	}
	for _, d := range dom.Disks {
		if d.Drive() && p.restores(d.Target) {
			change.Disks[d.Target] = []api.Image{(&storage.Scanner{Resolver: k.Resolver}).Image(d.Source)}
		}
	}
	report, err := k.Updater().Spread(ctx, change)
	return report.Note(), err
}

// Investigate implements deps.Command.
func (k restorer) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p plan
	if err := deps.DecodePlanOrArgs(c, &p, new(api.BackupRestoreArgs)); err != nil || len(p.Disks) == 0 {
		return deps.NeverAcknowledged(c, "the guest"), err
	}
	made, err := k.created(ctx, c.Key, p)
	if err != nil {
		return command.Verdict{}, err
	}
	return k.InvestigateNewGuest(ctx, c, p.Name, made, p.done(c.Executor), p.failed), nil
}

package withvolumes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
)

// Finish implements deps.Command.
func (k Mover) Finish(ctx context.Context, c command.Command, p Plan, s command.Status) (command.Verdict, error) {
	v, err := k.settle(ctx, c, p, s)
	if err != nil || v.Outcome == command.NotYet {
		return v, err
	}
	if v, err = k.Conclude(ctx, c.Key, v); err != nil {
		return v, err
	}
	return v, os.RemoveAll(string(k.workspace(c)))
}

// settle decides which set of disks is the guest's, and disposes of the other.
func (k Mover) settle(ctx context.Context, c command.Command, p Plan, s command.Status) (command.Verdict, error) {
	job, err := deps.JobResult(ctx, k.Jobs, c.Key)
	if err != nil {
		return command.Verdict{}, err
	}
	at, _ := k.workspace(c).load()
	at.Failure = cmp.Or(at.Failure, deps.FailureReason(k.Jobs, c, job, s.Began))
	v, err := deps.NotDone("cannot migrate %s to %s: %s", p.Guest, p.To, at.Failure), error(nil)
	ran := job.OK() || deps.MayHaveWritten(job)
	if ran {
		v, err = k.judge(ctx, c, p, s)
	}
	arrived := err == nil && v.Outcome == command.Done
	if arrived && (job.OK() || p.Offline || len(p.disks()) == 0) {
		return k.commit(ctx, c, p, v)
	}
	there, silence := callUsage.Do(ctx, k.peers(), p.To, p.request(c))
	if arrived && silence == nil {
		if there.Running || there.Defined {
			return k.commit(ctx, c, p, v)
		}
		v = deps.NotDone("the migration of %s was interrupted, and it is running on %s without the copies", p.Guest, p.To)
	}
	if silence == nil && err == nil && v.Outcome == command.NotDone {
		v, silence = k.rollBack(ctx, c, p, v, there)
	}
	if job.OK() && silence == nil {
		return v, err
	}
	// A guest that libvirt has left on this host need not wait for a destination that may never return.
	if at.exhausted(ctx, silence, k.Now()) && !job.OK() && (!ran || k.stayed(p)) {
		return deps.NotDone("cannot migrate %s to %s: %s; the guest keeps its disks on %s%s (%v)",
			p.Guest, p.To, at.Failure, p.From, p.leftovers(), silence), k.unmarkLeaving(ctx, c, p)
	}
	return v, cmp.Or(k.workspace(c).save(at), silence, err)
}

// judge completes the migration itself. A stopped guest leaves this host only if its copies are still current.
func (k Mover) judge(ctx context.Context, c command.Command, p Plan, s command.Status) (command.Verdict, error) {
	if _, _, err := k.Local().Find(p.Guest); p.Offline && !deps.IsNotFound(err) {
		if err := k.checkSources(ctx, c, p); deps.Retryable(ctx, err) {
			return command.Verdict{}, err
		} else if err != nil {
			return deps.NotDone("cannot migrate %s to %s: %v", p.Guest, p.To, err), nil
		}
	}
	return k.migration().Finish(ctx, c, p.MigrationPlan, s)
}

// stayed reports whether the guest is on this host in the state that it had before.
func (k Mover) stayed(p Plan) bool {
	if p.Offline {
		_, _, err := k.Local().Find(p.Guest)
		return err == nil
	}
	g, err := k.Local().Running(p.Guest)
	undecided := slices.ContainsFunc(k.Engine.HoldsBy(p.UUID), func(h model.Hold) bool { return h.Phase == model.PhaseLent })
	return err == nil && !undecided && (p.Paused || g.State == deps.StateRunning)
}

// rollBack removes the copies after a failure, unless they may contain the guest's latest data.
func (k Mover) rollBack(ctx context.Context, c command.Command, p Plan, v command.Verdict, there usage) (command.Verdict, error) {
	tags, err := k.readSources(ctx, c, p)
	if err != nil {
		return v, err
	}
	dom, _, err := k.Local().Find(p.Guest)
	gone := deps.IsNotFound(err)
	if err != nil && !gone {
		return v, err
	}
	// The record of a registered guest brings the destination's definition here.
	followed := slices.ContainsFunc(p.disks(), func(im image) bool { return refersTo(dom, im.Copy) })
	switch {
	case len(tags.retired) > 0, there.Defined && (gone || followed):
		return k.commit(ctx, c, p, deps.Done("guest %s is defined on %s with the copies of its disks", p.Guest, p.To))
	case gone: // a start decides about the sources
		v.Reason += p.leftovers()
		return v, nil
	case there.Written:
		return deps.NotYet("guest %s may have run on both %s and %s, each with its own disks; stop and undefine it on the host whose disks "+
			"you do not want (unregister it first, if it is registered), and the command will finish", p.Guest, p.From, p.To), nil
	case there.Running:
		return deps.NotYet("guest %s still uses the incomplete copies on %s", p.Guest, p.To), nil
	}
	if len(tags.leaving) > 0 && !k.stayed(p) {
		if err := k.checkNotMovedOn(ctx, p); err != nil {
			return v, err
		}
	}
	note, err := callDiscard.Do(ctx, k.peers(), p.To, p.request(c))
	if err != nil {
		return v, err
	}
	v.Reason += "; the guest keeps its disks on " + p.From + note
	return v, keepSources(ctx, k.Deps, p.leaving(c), tags.leaving)
}

// checkNotMovedOn fails if a third host has the guest with the copies, as it may after a long absence of this one.
func (k Mover) checkNotMovedOn(ctx context.Context, p Plan) error {
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: p.UUID})
	if err != nil {
		return err
	}
	copied := func(d lookup.Disk) bool {
		return slices.ContainsFunc(p.disks(), func(im image) bool { return slices.Contains(d.Layers, im.Copy.name()) })
	}
	for _, c := range all.Copies {
		if slices.ContainsFunc(c.Disks, copied) {
			return deps.InUse("guest %s uses the copies on %s; undefine it on %s, and the command will finish", p.Guest, c.Host, p.From)
		}
	}
	return all.Err()
}

// leftovers names the copies that a failed command has not removed.
func (p Plan) leftovers() string {
	var names []string
	for _, im := range p.Images {
		if !im.Copy.Exists {
			names = append(names, im.Copy.name())
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("; copies that are marked as incomplete may remain on %s: %s; delete them there unless the guest uses them", p.To, strings.Join(names, ", "))
}

// commit marks the sources as superseded, and then the copies as complete.
func (k Mover) commit(ctx context.Context, c command.Command, p Plan, v command.Verdict) (command.Verdict, error) {
	if err := k.checkFiles(ctx, p); err != nil {
		return deps.NotDone("cannot migrate %s to %s: %v; the guest is now defined only on %[2]s, where its copies may be outdated: to keep the disks on %[4]s, define it there again%s", p.Guest, p.To, err, p.From, p.leftovers()), nil
	}
	tags, err := k.readSources(ctx, c, p)
	if err != nil {
		return v, err
	}
	if len(tags.usable) > 0 {
		return deps.NotDone("guest %s reached %s, but %s has since been put back into use%s",
			p.Guest, p.To, tags.usable[0].Name(), p.leftovers()), nil
	}
	if err := k.undefine(ctx, p); err != nil {
		return v, err
	}
	for _, im := range p.Images {
		switch {
		case im.Copy.Exists:
			v.Reason += fmt.Sprintf("; %s is identical to %s and was reused", im.Copy.name(), im.name())
		case im.Copy.Template:
			v.Reason += fmt.Sprintf("; %s was copied to %s", im.name(), im.Copy.name())
		default:
			note, err := k.supersede(ctx, c, p, im)
			mustMark := im.Guarded && err != nil && !deps.IsNotFound(err)
			if mustMark || deps.Retryable(ctx, err) && im.managed() {
				return v, err
			} else if err != nil {
				note = fmt.Sprintf("%s, which is outdated but could not be marked (%v)", im.name(), err)
			}
			v.Reason += fmt.Sprintf("; disk %s is now %s, and its source remains on %s as %s", im.Disk, im.Copy.name(), p.From, note)
			if by := im.Copy.growth(); by > 0 {
				v.Reason += fmt.Sprintf("; the disk grew by %s to a whole number of extents", api.FormatSize(by))
			}
		}
	}
	if len(p.Shared) > 0 {
		v.Reason += "; not copied because both hosts have access: " + strings.Join(p.Shared, ", ")
	}
	if err := callCommit.Send(ctx, k.peers(), p.To, p.request(c)); err != nil {
		return v, err
	}
	if err := k.unmarkRetired(ctx, c, p); err != nil {
		return v, err
	}
	return deps.WithResult(v, p.result(v.Answer))
}

// checkFiles fails if a stopped guest's source file came into use after the last check. Nothing prevents a start from
// it until the guest is undefined.
func (k Mover) checkFiles(ctx context.Context, p Plan) error {
	for _, im := range p.disks() {
		if im.Copy.Mirrored || im.managed() {
			continue
		}
		if now, err := k.Files.StatResolved(ctx, im.File.Path); err != nil || now.Inode != im.File.Inode {
			continue // already superseded, or unavailable
		}
		err := k.Files.Unchanged(ctx, im.File)
		if err == nil {
			err = k.Files.Unlocked(ctx, im.File)
		}
		if err != nil && !deps.Retryable(ctx, err) {
			return err
		}
	}
	return nil
}

// undefine removes the definition with the old disks, which an interrupted virsh leaves behind.
func (k Mover) undefine(ctx context.Context, p Plan) error {
	dom, err := k.Local().Defined(p.Guest)
	if dom == nil || dom.UUID != p.UUID || !slices.ContainsFunc(dom.Disks, func(d domain.Disk) bool { return p.newPath(k.pathOf(d.Source)) != "" }) {
		return err
	}
	return k.Virt.Undefine(ctx, p.UUID)
}

// supersede marks a source so that no guest starts from it, and describes what remains.
func (k Mover) supersede(ctx context.Context, c command.Command, p Plan, im image) (string, error) {
	switch {
	case im.managed():
		return im.name() + ", tagged " + model.TagSuperseded, retireSource(ctx, k.Deps, p.leaving(c), p.UUID, im.source())
	case im.File.Device != 0:
		return "", errors.New("virtlvm does not manage that device")
	}
	return k.Rules.SupersedeFile(ctx, im.File, c.Key)
}

// Investigate implements deps.Command. Only the source can complete a migration whose guest has arrived.
func (k Mover) Investigate(ctx context.Context, c command.Command, p Plan) (_ command.Verdict, err error) {
	var there usage
	if p.To == k.Host {
		there, err = (&receiver{Deps: k.Deps}).usage(ctx, p.request(c))
	} else {
		there, err = callUsage.Do(ctx, k.peers(), p.To, p.request(c))
	}
	if err != nil || there.Defined || there.Running {
		return deps.NotYet("guest %s has reached %s, but its copies there remain marked as incomplete until %s finishes the command; wait for that host, or check the guest and run 'virtlvm command resolve'", p.Guest, p.To, p.From), err
	}
	if c.Plan, err = json.Marshal(p.MigrationPlan); err != nil {
		return command.Verdict{}, err
	}
	v, err := k.migration().Investigate(ctx, c)
	if v.Outcome == command.NotDone {
		v.Reason += p.leftovers()
	}
	return v, err
}

package migrate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/gueststate"
)

func (a stateAnswer) note(host string) string {
	if len(a.Replaced) == 0 {
		return ""
	}
	return fmt.Sprintf("; different state that was already on %s is kept there as %s", host, strings.Join(a.Replaced, ", "))
}

// sendState copies the state that exists now to the destination. It can be repeated.
func (k Migration) sendState(ctx context.Context, c command.Command, p MigrationPlan) (sent gueststate.Bundle, a stateAnswer, err error) {
	sent = gueststate.Bundle{}
	for _, l := range p.State {
		item, err := gueststate.Capture(k.Resolver.Root + l.Path)
		if err != nil {
			return nil, a, err
		}
		if item.Exists() {
			sent[l.Name] = item
		}
	}
	a, err = callState.Do(ctx, k.Peers, p.To, stateRequest{p.UUID, c.Key, sent})
	if api.Outdated(err) && len(sent) == 0 {
		err = nil // an older release, which has nothing to receive
	}
	return sent, a, err
}

// moveState completes a cold migration once the destination has the definition: it copies the state, undefines the
// source, and only then deletes the source's copy. It can be repeated after a crash at any point.
func (k Migration) moveState(ctx context.Context, c command.Command, p MigrationPlan) (note string, err error) {
	if err := k.checkSource(p); err != nil {
		return "", err
	}
	_, answer, err := k.sendState(ctx, c, p)
	if err != nil {
		return "", err
	}
	if err = k.checkSource(p); err == nil && p.UndefineSource {
		err = k.Virt.Undefine(ctx, p.UUID)
	}
	if err != nil {
		return answer.note(p.To), err
	}
	// The guest may have been started and stopped since the first copy.
	sent, answer, err := k.sendState(ctx, c, p)
	if err != nil {
		return "", err
	}
	if len(sent) > 0 {
		note = fmt.Sprintf("; its %s state was copied and verified", strings.Join(slices.Sorted(maps.Keys(sent)), " and "))
	}
	for _, l := range p.State {
		if !p.UndefineSource || !sent[l.Name].Exists() {
			continue
		}
		if err := k.removeState(p, l, answer); err != nil {
			note += fmt.Sprintf("; %s remains on %s: %v", l.Path, p.From, err)
		}
	}
	return note + answer.note(p.To), nil
}

// checkSource fails if the guest has been started, saved or redefined on this host since the plan.
func (k Migration) checkSource(p MigrationPlan) error {
	_, digest, err := k.readDefinition(p.Guest)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // undefined before a crash
	} else if err != nil {
		return err
	}
	switch guest, running, err := k.Local().Find(p.Guest); {
	case err != nil:
		return err
	case running || guest.Saved:
		return deps.InUse("it was started on %s during the migration", p.From)
	case digest != p.Definition:
		return deps.InUse("its definition on %s was changed during the migration; repeat the command", p.From)
	case p.UndefineSource:
		return k.checkMetadata(p.Guest)
	}
	return nil
}

// removeState deletes the source's copy of some state, or says why it must remain.
func (k Migration) removeState(p MigrationPlan, l gueststate.Location, a stateAnswer) error {
	all, err := k.Definitions()
	switch other := gueststate.OtherUser(l.Path, "", all, k.Resolver); {
	case err != nil:
		return err
	case other != "":
		return fmt.Errorf("guest %s uses it", other)
	case l.Persistent:
		return errors.New("the definition sets persistent_state")
	case !slices.Contains(a.Independent, l.Name), !gueststate.Local(k.Resolver.Root + l.Path):
		return fmt.Errorf("it may be on shared storage, or the guest has already changed it on %s", p.To)
	}
	return gueststate.Remove(k.Resolver.Root + l.Path)
}

// withdraw removes the definition that a failed migration has created on the destination, provided that the source
// still has the guest. It returns a note on what remains.
func (k Migration) withdraw(ctx context.Context, c command.Command, p MigrationPlan) string {
	if _, _, err := k.Local().Find(p.Guest); err != nil {
		note := fmt.Sprintf("; the guest may be defined on %s only", p.To)
		for _, l := range p.State {
			note += fmt.Sprintf("; check %s on %s for newer state", l.Path, p.From)
		}
		return note
	}
	note := fmt.Sprintf("; the guest and its state remain on %s", p.From)
	if p.Defined {
		return note
	}
	err := callWithdraw.Send(ctx, k.Peers, p.To, stateRequest{UUID: p.UUID, Command: c.Key})
	if err != nil && api.KindOf(err) != api.KindBadRequest { // a bad request: it is not defined there
		note += fmt.Sprintf("; it may also be defined on %s, with different state (%v)", p.To, err)
	}
	return note
}

// prepareState runs before the migration's job is started.
func (k Migration) prepareState(ctx context.Context, c command.Command, p MigrationPlan) error {
	if p.Offline && !p.Stateful {
		// The plan may come from a release that ignored state, and virsh would delete it.
		guest, _, err := k.Local().Find(p.Guest)
		if err == nil && (len(guest.TPMs) > 0 || len(k.stateOf(guest)) > 0) {
			return deps.InUse("guest %s has TPM or NVRAM state that the plan does not cover; repeat the command", p.Guest)
		}
	}
	if p.Offline {
		k.Registry.MovingState(p.UUID)
	}
	if p.Offline || len(p.State) == 0 {
		return nil
	}
	if !p.Defined { // the destination accepts state only for a defined guest
		argv := offlineStep(p)
		if _, err := k.Virsh.Run(ctx, run.Cmd{Name: argv[0], Args: argv[1:]}); err != nil {
			return err
		}
	}
	_, _, err := k.sendState(ctx, c, p)
	return err
}

// liveStateNote concludes the state handling of a live migration and returns what the result must mention.
func (k Migration) liveStateNote(ctx context.Context, c command.Command, p MigrationPlan, outcome command.Outcome) (note string) {
	if outcome == command.Done {
		_, warnings := api.SplitWarnings(p.Warnings, nil) // the format of the stored plan
		for _, w := range warnings {
			api.Warn(ctx, api.WarnState, p.To, "%s", w.Message)
		}
	}
	if len(p.State) == 0 || outcome == command.NotYet {
		return note
	}
	if a, err := callState.Do(ctx, k.Peers, p.To, stateRequest{UUID: p.UUID, Command: c.Key}); err == nil {
		note += a.note(p.To)
	}
	if outcome == command.NotDone {
		note += k.withdraw(ctx, c, p)
	}
	return note
}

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
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// checkStateIsPlanned fails if a stopped guest has state that its plan does not cover. The plan may come from a release
// that ignored state, and virsh would delete it.
func (k Migration) checkStateIsPlanned(plan MigrationPlan) error {
	if plan.Stateful {
		return nil
	}
	guest, _, err := k.Local().Find(plan.Guest)
	if err != nil {
		return err
	}
	if k.hasState(guest) {
		return refuse.InUse("guest %s has TPM or NVRAM state that the plan does not cover; repeat the command", plan.Guest)
	}
	return nil
}

func (k Migration) hasState(guest *domain.Domain) bool {
	return len(guest.TPMs) > 0 || len(k.stateOf(guest)) > 0
}

// sendState copies the state that exists now to the destination, and returns what it has sent. It can be repeated.
func (k Migration) sendState(ctx context.Context, cmd command.Command, plan MigrationPlan) (gueststate.Bundle, stateAnswer, error) {
	bundle := gueststate.Bundle{}
	for _, location := range plan.State {
		item, err := gueststate.Capture(k.Resolver.Root + location.Path)
		if err != nil {
			return nil, stateAnswer{}, err
		}
		if item.Exists() {
			bundle[location.Name] = item
		}
	}

	answer, err := callState.Do(ctx, k.Peers, plan.To, stateRequest{UUID: plan.UUID, Command: cmd.Key, Bundle: bundle})
	return bundle, answer, err
}

// moveState completes a cold migration once the destination has the definition: it copies the state, undefines the
// source, and only then deletes the source's copy. It can be repeated after a crash at any point. The notes are for the
// result, and can accompany an error.
func (k Migration) moveState(ctx context.Context, cmd command.Command, plan MigrationPlan) (notes []string, err error) {
	if !plan.Stateful {
		return nil, nil
	}
	if err := k.checkSource(plan); err != nil {
		return nil, err
	}
	_, answer, err := k.sendState(ctx, cmd, plan)
	if err != nil {
		return nil, err
	}

	if err := k.checkSource(plan); err != nil {
		return answer.notes(plan.To), err
	}
	if plan.UndefineSource {
		if err := k.Editor().Edit(ctx, cmd.Key, definition.Guest{Name: plan.Guest, UUID: plan.UUID}, definition.Undefine()); err != nil {
			return answer.notes(plan.To), err
		}
	}

	// The guest may have been started and stopped since the first copy.
	sent, answer, err := k.sendState(ctx, cmd, plan)
	if err != nil {
		return nil, err
	}
	if len(sent) > 0 {
		names := slices.Sorted(maps.Keys(sent))
		notes = append(notes, fmt.Sprintf("its %s state was copied and verified", strings.Join(names, " and ")))
	}

	for _, location := range plan.State {
		if !plan.UndefineSource || !sent[location.Name].Exists() {
			continue
		}
		if err := k.removeState(plan, location, answer); err != nil {
			notes = append(notes, fmt.Sprintf("%s remains on %s: %v", location.Path, plan.From, err))
		}
	}
	return append(notes, answer.notes(plan.To)...), nil
}

// checkSource fails if the guest has been started, saved or redefined on this host since the plan, or if undefining it
// would now discard metadata.
func (k Migration) checkSource(plan MigrationPlan) error {
	_, digest, err := k.readDefinition(plan.Guest)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // undefined before a crash
	}
	if err != nil {
		return err
	}
	guest, running, err := k.Local().Find(plan.Guest)
	if err != nil {
		return err
	}

	if running || guest.Saved {
		return refuse.InUse("it was started on %s during the migration", plan.From)
	}
	if digest != plan.Definition {
		return refuse.InUse("its definition on %s was changed during the migration; repeat the command", plan.From)
	}
	if plan.UndefineSource {
		return k.checkMetadata(plan.Guest)
	}
	return nil
}

// removeState deletes the source's copy of some state, or says why it must remain.
func (k Migration) removeState(plan MigrationPlan, location gueststate.Location, answer stateAnswer) error {
	definitions, err := k.Definitions()
	if err != nil {
		return err
	}
	if other := gueststate.OtherUser(location.Path, "", definitions, k.Resolver); other != "" {
		return fmt.Errorf("guest %s uses it", other)
	}
	if location.Persistent {
		return errors.New("the definition sets persistent_state")
	}

	path := k.Resolver.Root + location.Path
	destinationHasOwnCopy := slices.Contains(answer.Independent, location.Name) && gueststate.Local(path)
	if !destinationHasOwnCopy {
		return fmt.Errorf("it may be on shared storage, or the guest has already changed it on %s", plan.To)
	}
	return gueststate.Remove(path)
}

// withdraw removes the definition that a failed migration has created on the destination, provided that the source
// still has the guest. It returns notes on what remains.
func (k Migration) withdraw(ctx context.Context, cmd command.Command, plan MigrationPlan) []string {
	if _, _, err := k.Local().Find(plan.Guest); err != nil {
		notes := []string{fmt.Sprintf("the guest may be defined on %s only", plan.To)}
		for _, location := range plan.State {
			notes = append(notes, fmt.Sprintf("check %s on %s for newer state", location.Path, plan.From))
		}
		return notes
	}

	notes := []string{fmt.Sprintf("the guest and its state remain on %s", plan.From)}
	if plan.Defined { // the definition there is older than the migration
		return notes
	}

	err := callWithdraw.Send(ctx, k.Peers, plan.To, stateRequest{UUID: plan.UUID, Command: cmd.Key})
	notDefinedThere := api.KindOf(err) == api.KindBadRequest
	if err != nil && !notDefinedThere {
		notes = append(notes, fmt.Sprintf("it may also be defined on %s, with different state (%v)", plan.To, err))
	}
	return notes
}

// sendStateAhead copies the state that QEMU would not write, before the job of a live migration is started.
func (k Migration) sendStateAhead(ctx context.Context, cmd command.Command, plan MigrationPlan) error {
	if len(plan.State) == 0 {
		return nil
	}

	if !plan.Defined { // the destination accepts state only for a defined guest
		argv := offlineCommandLine(plan)
		if _, err := k.Virsh.Run(ctx, run.Cmd{Name: argv[0], Args: argv[1:]}); err != nil {
			return err
		}
	}
	_, _, err := k.sendState(ctx, cmd, plan)
	return err
}

// WithdrawStateSentAhead withdraws the definition that a failed live migration may have sent ahead with the guest's state,
// and returns what the result must mention. It is for a caller that sets KeepDefinition, or does not call Conclude.
func (k Migration) WithdrawStateSentAhead(ctx context.Context, cmd command.Command, plan MigrationPlan) []string {
	if plan.Offline || len(plan.State) == 0 {
		return nil
	}
	notes := k.replacedStateNotes(ctx, cmd, plan) // needs the definition
	return append(notes, k.withdraw(ctx, cmd, plan)...)
}

// replacedStateNotes tells the administrator where the destination keeps state that the migration has replaced. It is
// empty if there is none, or the destination does not say.
func (k Migration) replacedStateNotes(ctx context.Context, cmd command.Command, plan MigrationPlan) []string {
	// A request without a bundle stores nothing.
	answer, err := callState.Do(ctx, k.Peers, plan.To, stateRequest{UUID: plan.UUID, Command: cmd.Key})
	if err != nil {
		return nil
	}
	return answer.notes(plan.To)
}

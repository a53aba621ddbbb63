package withvolumes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/handoff"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// commit marks the sources as superseded, and then the copies as complete. It fails the command instead, and keeps both
// sets of disks, if a source has come back into use, and waits while that is unknown. It can be repeated.
func (k Mover) commit(ctx context.Context, cmd command.Command, plan Plan, arrival conclusion) (conclusion, error) {
	err := k.checkFiles(ctx, cmd, plan)
	if kind.IsTransient(ctx, err) {
		return conclusion{Outcome: kind.Undecided("%v", err)}, nil
	}
	if err != nil {
		failure := kind.Failed("cannot migrate %s to %s: %v; the guest is now defined only on %[2]s, where its copies may be outdated: "+
			"to keep the disks on %[4]s, define it there again", plan.Guest, plan.To, err, plan.From)
		return conclusion{Outcome: failure, Notes: plan.leftovers()}, nil
	}
	sources, err := k.readSources(ctx, cmd, plan)
	if err != nil {
		return conclusion{}, err
	}
	if len(sources.usable) > 0 {
		failure := kind.Failed("guest %s reached %s, but %s has since been put back into use", plan.Guest, plan.To, sources.usable[0].Name())
		return conclusion{Outcome: failure, Notes: plan.leftovers()}, nil
	}

	err = k.undefine(ctx, cmd.Key, plan)
	if err != nil && slices.ContainsFunc(k.Engine.HoldsBy(plan.UUID), handoff.Stale) {
		return conclusion{Outcome: kind.Undecided("%s", arrival.Outcome.Error())}, nil // it says how to end the stale source domain
	}
	if err != nil {
		return conclusion{}, err
	}
	for _, img := range plan.Images {
		notes, err := k.commitImage(ctx, cmd, plan, img)
		if err != nil {
			return conclusion{}, err
		}
		arrival.Notes = append(arrival.Notes, notes...)
	}
	if len(plan.Shared) > 0 {
		arrival.Notes = append(arrival.Notes, "not copied because both hosts have access: "+strings.Join(plan.Shared, ", "))
	}

	if err := callCommit.Send(ctx, k.peers(), plan.To, plan.request(cmd)); err != nil {
		return conclusion{}, err
	}
	if arrival.Result != nil {
		arrival.Result = new(plan.ResultWith(*arrival.Result))
	}
	return arrival, k.unmarkRetired(ctx, cmd, plan)
}

// commitImage supersedes the source of a disk, and leaves that of a template alone. It returns notes for the result.
func (k Mover) commitImage(ctx context.Context, cmd command.Command, plan Plan, img image) ([]string, error) {
	if img.Copy.Exists {
		return []string{fmt.Sprintf("%s is identical to %s and was reused", img.Copy.name(), img.name())}, nil
	}
	if img.Copy.Template {
		return []string{fmt.Sprintf("%s was copied to %s", img.name(), img.Copy.name())}, nil
	}

	remains, err := k.supersede(ctx, cmd, plan, img)
	if err != nil {
		mustBeMarked := img.Guarded && !inventory.IsGone(err)
		worthRetrying := img.managed() && kind.IsTransient(ctx, err)
		if mustBeMarked || worthRetrying {
			return nil, err
		}
		remains = fmt.Sprintf("%s, which is outdated but could not be marked (%v)", img.name(), err)
	}

	notes := []string{fmt.Sprintf("disk %s is now %s, and its source remains on %s as %s", img.Disk, img.Copy.name(), plan.From, remains)}
	if growth := img.Copy.growth(); growth > 0 {
		notes = append(notes, fmt.Sprintf("the disk grew by %s to a whole number of extents", api.FormatSize(growth)))
	}
	return notes, nil
}

// checkFiles fails if a stopped guest's source file came into use after the last check. Nothing prevents a start from
// it until the guest is undefined. The error is retryable if a file cannot be examined.
func (k Mover) checkFiles(ctx context.Context, cmd command.Command, plan Plan) error {
	for _, img := range plan.disks() {
		if img.Copy.Mirrored || img.managed() {
			continue
		}

		err := k.recheckFile(ctx, cmd, img)
		if kind.IsTransient(ctx, err) {
			return refuse.Undetermined("cannot determine whether %s was written after it was copied to %s: %v; "+
				"make it available again, or check both and run 'virtlvm command resolve ID'", img.name(), plan.To, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recheckFile is checkSourceFile for a source that an earlier attempt may have superseded. The error is retryable if the
// file is unreadable or missing, as it is while its file system is not mounted.
func (k Mover) recheckFile(ctx context.Context, cmd command.Command, img image) error {
	current, statErr := k.Files.StatResolved(ctx, img.File.Path)
	if statErr != nil && !inventory.IsGone(statErr) {
		return refuse.Undetermined("%v", statErr)
	}
	if statErr == nil && current.Inode == img.File.Inode {
		return k.checkSourceFile(ctx, img)
	}

	// The name no longer leads to the file that was copied.
	if img.File.Device != 0 {
		return nil // a reboot replaces the node of a device, which has no modification time to compare
	}
	superseded, err := k.Rules.IsSuperseded(ctx, img.File, cmd.Key)
	if err != nil {
		return refuse.Undetermined("%v", err)
	}
	if superseded {
		return nil
	}
	if statErr != nil {
		return refuse.Undetermined("%v", statErr)
	}
	return k.checkSourceFile(ctx, img) // reports the replacement
}

// undefine removes the definition with the old disks, which an interrupted virsh leaves behind.
func (k Mover) undefine(ctx context.Context, key string, plan Plan) error {
	dom, err := k.Local().Defined(plan.Guest)
	if err != nil {
		return err
	}
	if dom == nil || dom.UUID != plan.UUID {
		return nil
	}

	wasCopied := func(disk domain.Disk) bool { return plan.newPath(k.pathOf(disk.Source)) != "" }
	if !slices.ContainsFunc(dom.Disks, wasCopied) {
		return nil
	}
	return k.Editor().Edit(ctx, key, definition.Guest{Name: plan.Guest, UUID: plan.UUID}, definition.Undefine())
}

// supersede marks a source so that no guest starts from it, and describes what remains.
func (k Mover) supersede(ctx context.Context, cmd command.Command, plan Plan, img image) (string, error) {
	if img.managed() {
		if err := retireSource(ctx, k.Deps, plan.leaving(cmd), plan.UUID, img.source()); err != nil {
			return "", err
		}
		return img.name() + ", marked as superseded", nil
	}
	if img.File.Device != 0 {
		return "", errors.New("virtlvm does not manage that device")
	}
	return k.Rules.SupersedeFile(ctx, img.File, cmd.Key)
}

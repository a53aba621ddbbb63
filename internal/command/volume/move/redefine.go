package move

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/peer/hosts"
)

// redefinition is the result of updating the definitions of a cluster.
type redefinition struct {
	notes  []string
	failed bool // a definition on a reachable host still uses the source
}

// redefineAll updates the definitions on every host after a disk has moved, and adds the outcome to result.
func (k mover) redefineAll(ctx context.Context, key string, disk moveDisk, result *redefinition) error {
	reused, err := k.sourceReused(ctx, key, disk)
	if err != nil || reused {
		return err
	}

	// The executor also changes the definitions of registered guests, and need not verify its own move.
	req := k.redefineRequest(ctx, key, disk)
	skipNone := func(string) bool { return false }
	alreadyVerified := func() error { return nil }
	local, err := k.redefineHere(ctx, req, skipNone, alreadyVerified)
	if err != nil {
		return err
	}
	result.fail(local.Failed)
	warnOfDoubts(ctx, k.Host, local)

	k.redefineOnPeers(ctx, req, disk, result)
	if err := k.declareBacking(ctx, key, disk); err != nil {
		return err
	}
	return ctx.Err()
}

// redefineOnPeers asks the other hosts to update their definitions, and adds their answers to result. A host that does
// not answer causes only a warning.
func (k mover) redefineOnPeers(ctx context.Context, req api.RedefineFileRequest, disk moveDisk, result *redefinition) {
	registered := len(disk.Users) == 1 && k.Registry.Registered(disk.Users[0].UUID)

	others := hosts.Others(ctx, k.Engine, k.Host)
	answers, missing := hosts.Each(ctx, others, func(ctx context.Context, host string) (api.RedefineAnswer, error) {
		return k.askToRedefine(ctx, host, req, disk)
	})

	if !registered { // otherwise the edit of its definition has reported these hosts
		for _, missed := range missing {
			api.Warn(ctx, api.WarnNotUpdated, missed.Host,
				"definitions on %s were not updated (%s): if a guest there uses %s, change it to %s with %s or %s",
				missed.Host, api.OneLine(missed.Err.Error()), disk.Volume, pathOf(disk.Dest),
				api.Advise("virtlvm guest resolve GUEST --keep %s", k.Host), api.Advise("virsh edit"))
		}
	}
	for _, answer := range answers {
		if updated := answer.Value.Updated; len(updated) > 0 {
			note := fmt.Sprintf("%s is now also in the definition of %s on %s", disk.Dest, strings.Join(updated, ", "), answer.Host)
			result.notes = append(result.notes, note)
		}
		result.fail(answer.Value.Failed)
		warnOfDoubts(ctx, answer.Host, answer.Value)
	}
}

// warnOfDoubts reports the disks that a host has left on a block device.
func warnOfDoubts(ctx context.Context, host string, answer api.RedefineAnswer) {
	for _, doubt := range answer.Doubts {
		api.Warn(ctx, api.WarnNotUpdated, host, "%s", doubt)
	}
}

// askToRedefine sends the request to one host, with the peer call that fits the ends of the move.
func (k mover) askToRedefine(ctx context.Context, host string, req api.RedefineFileRequest, disk moveDisk) (api.RedefineAnswer, error) {
	if disk.involvesFile() {
		return callRedefineFile.Do(ctx, k.Peers, host, req)
	}
	return callRedefine.Do(ctx, k.Peers, host, req.RedefineRequest)
}

// declareBacking adds the backing chain of a file that has become a volume to the definitions, because AppArmor's helper
// cannot read the header of a volume. A host that misses this still has a correct definition.
func (k mover) declareBacking(ctx context.Context, key string, disk moveDisk) error {
	if disk.Declare == nil || disk.toFile() {
		return nil
	}
	volume, err := k.Engine.Lookup(ctx, disk.Dest)
	if err != nil {
		return ignoreNotFound(err)
	}
	_, err = k.Declarations().Redeclare(ctx, key, volume, disk.Declare[1:])
	return ignoreNotFound(err)
}

func ignoreNotFound(err error) error {
	if inventory.IsGone(err) {
		return nil
	}
	return err
}

// sourceReused reports whether the source, or its name, is in use again, as it may be after a long interruption.
func (k mover) sourceReused(ctx context.Context, key string, disk moveDisk) (bool, error) {
	if disk.fromDevice() { // nothing shows its reuse, so it is outdated for as long as its copy exists
		dst, err := k.observeDest(ctx, key, disk)
		return !dst.created, err
	}
	if disk.fromFile() {
		src, err := k.observeSource(ctx, key, disk)
		return src.usable(), err
	}

	volume, err := k.Engine.Lookup(ctx, disk.Volume)
	if err != nil {
		return false, ignoreNotFound(err)
	}
	return volume.ID != disk.SourceID || !volume.HasTag(model.TagSuperseded), nil
}

// fail records the definitions that a host could not update, with one message for each.
func (d *redefinition) fail(messages []string) {
	for _, message := range messages {
		d.notes = append(d.notes, api.OneLine(message))
		d.failed = true
	}
}

// outcome ends a move whose data has arrived: it has not succeeded if it leaves a guest unable to start. A success has only notes.
func (d *redefinition) outcome(r *kind.Attempt, moved []api.Text) error {
	notes := command.Statements(d.notes)
	if d.failed {
		r.NoteAll(slices.Concat(notes, moved))
		return kind.Failed("the data was moved, but not every definition could be updated")
	}
	r.NoteAll(slices.Concat(moved, notes))
	return nil
}

// checkRedefinable refuses a move that a definition on another host could not follow.
func (k mover) checkRedefinable(ctx context.Context, src storage.Volume, toVG string) error {
	joined, err := k.SharedVGs().HostsIncluding(ctx, toVG)
	tolerate.Warn(ctx, "check that all hosts of the guest have the destination", err)

	for _, use := range src.Uses {
		if use.Part != api.PartDisk || use.Host == k.Host {
			continue
		}
		_, joinedHere := joined[k.Host][toVG]
		_, joinedThere := joined[use.Host][toVG]
		if joinedHere && !joinedThere {
			return refuse.Unsupported("%s %s; that host has not joined %s: run %s, or undefine the guest there",
				src.Name(), storage.Describe(use), toVG, api.AdviseOn(use.Host, "vgchange --lockstart %s", toVG))
		}
	}
	return nil
}

// redefineRequest describes a completed move to the hosts that may define its guest.
func (k mover) redefineRequest(ctx context.Context, key string, disk moveDisk) api.RedefineFileRequest {
	from := api.LentVolume{VGUUID: disk.SourceID.VG, LVUUID: disk.SourceID.LV, Name: disk.Volume}
	req := api.RedefineFileRequest{
		RedefineRequest: api.RedefineRequest{From: from, To: disk.Dest, Format: disk.ToFormat},
		Key:             key,
		Inode:           disk.File.Inode,
	}
	if disk.fromFile() {
		req.Guest = disk.Users[0].UUID
	}
	if disk.fromDevice() {
		req.Device = &disk.Device.Identity
		req.Target = disk.target()
	}
	if disk.toFile() {
		file, err := k.Files.StatResolved(ctx, disk.Dest)
		tolerate.Warn(ctx, "identify the new file for the other hosts", err)
		req.ToInode = file.Inode
	}
	return req
}

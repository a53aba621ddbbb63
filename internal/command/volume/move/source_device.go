package move

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/engine/activation"
)

// A block device outside the managed VGs is read like a file, and moves by the protocol in source_file.go. But the move must not
// change it, and cannot rename it. The destination volume therefore carries what the name of a file shows, as a model.TagDevice.
// No host starts the guest while that tag exists.
//
// The steps differ from those for a file as follows:
//  1. A device has no modification time, and no locks that other hosts see. An offline move instead compares the activity of
//     all hosts with that in its plan (api.DeviceAnswer.Activity).
//  2. Offline, withdraw sets the tag, has every live host read it, and then checks that none has used the device. A start
//     thus either meets the tag, or is seen by the check.
//  3. Live, the device is superseded before the pivot, as a volume is, and every live host is asked to read the tag.
//  4. The tag is removed when the destination is committed, after the definitions are updated. From then on, nothing marks
//     the device as outdated.
//
// Commit point: the pivot of a live move. For an offline move, the moment when the first source is superseded.
//
// After a crash: all state is in tags, so any host can recover, even one that does not see the device.

// deviceFacts is what the plan stores about a source device.
type deviceFacts struct {
	Identity api.DeviceIdentity `json:"identity"`
	// Activity is that of each host that had any when an offline move was planned.
	Activity map[string]string `json:"activity,omitempty"`
}

// sourceDevice is the block device from which a disk moves.
type sourceDevice struct {
	mover
	work activation.Owner
	disk moveDisk
}

// deviceTags returns both forms of model.TagDevice for the disk's guest.
func (d moveDisk) deviceTags() []string {
	withdrawn, superseded := model.DeviceTags(d.guestUUID())
	return []string{withdrawn, superseded}
}

// state derives the state of the device from the tags of the destination.
func (d sourceDevice) state(ctx context.Context) (sourceState, error) {
	dst, err := d.observeDest(ctx, d.work.Key, d.disk)
	if err != nil {
		return sourceState{}, err
	}
	withdrawnTag, supersededTag := model.DeviceTags(d.disk.guestUUID())
	superseded := dst.created && dst.HasTag(supersededTag)
	withdrawn := dst.created && dst.HasTag(withdrawnTag)
	return sourceState{exists: true, superseded: superseded, committed: superseded, withdrawn: withdrawn}, nil
}

// mark makes tag the only form of model.TagDevice on the destination, or removes both if it is empty. It does nothing unless
// the destination is this command's, and incomplete.
func (d sourceDevice) mark(ctx context.Context, tag string) error {
	dst, err := d.observeDest(ctx, d.work.Key, d.disk)
	if err != nil || !dst.created || !dst.incomplete {
		return err
	}

	var add []string
	if tag != "" && !dst.HasTag(tag) {
		add = []string{tag}
	}
	remove := slices.DeleteFunc(d.disk.deviceTags(), func(other string) bool { return other == tag || !dst.HasTag(other) })
	if len(add) == 0 && len(remove) == 0 {
		return nil
	}
	return d.Engine.Retag(ctx, d.work, dst.Volume, add, remove)
}

// withdraw keeps the guest from starting, and fails if the device has been used since planning.
func (d sourceDevice) withdraw(ctx context.Context) error {
	withdrawn, _ := model.DeviceTags(d.disk.guestUUID())
	if err := d.mark(ctx, withdrawn); err != nil {
		return err
	}
	return d.checkDeviceUnused(ctx, d.disk, d.announcement())
}

// announcement is the query that makes a host read the tags of the destination.
func (d sourceDevice) announcement() api.DeviceQuery {
	query := d.disk.deviceQuery()
	query.Tagged = d.disk.Dest
	return query
}

// supersede marks the device as outdated until the move is complete.
func (d sourceDevice) supersede(ctx context.Context) error {
	_, superseded := model.DeviceTags(d.disk.guestUUID())
	return d.mark(ctx, superseded)
}

// supersedeLive is supersede before a pivot. A host that does not answer finds the tag with its next listing.
func (d sourceDevice) supersedeLive(ctx context.Context) error {
	if err := d.supersede(ctx); err != nil {
		return err
	}
	tolerate.Log(ctx, "announce the switch from a block device", d.surveyDevice(ctx, d.announcement()).incomplete)
	return ctx.Err()
}

// reinstate lets the guest start from the device again.
func (d sourceDevice) reinstate(ctx context.Context) error { return d.mark(ctx, "") }

// deviceLeftover describes the device after the move.
func (d moveDisk) deviceLeftover() string {
	return fmt.Sprintf("%s is unchanged, and nothing marks it as outdated: a guest that still refers to it would start with old data, "+
		"so remove it from the hosts when you no longer need it", d.Volume)
}
